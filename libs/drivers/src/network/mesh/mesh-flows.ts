/** What a mesh network needs of the host's other firewalls. */
import type { NetworkSpec } from '../driver.js';
import { type Flow, onePort, tunnelFlows } from '../other-firewalls/flow.js';
import { bridgeFlows, forwardedPortFlows } from '../other-firewalls/network-flows.js';
import { meshPlan, type MeshTunnel } from './mesh-plan.js';
import { familyOf } from '../addresses/ip-address.js';

export function meshFlows(spec: NetworkSpec): Flow[] {
  const { bridge, settings, tunnel } = meshPlan(spec);
  const balanced = (spec.mesh?.listeners?.balancers ?? []).flatMap(({ listenAddress, ports, backends }) =>
    ports.flatMap((port) =>
      backends
        .filter(({ name }) => port.target_backend.includes(name))
        .flatMap((backend) => forwardedPortFlows(bridge, listenAddress, { ...port, ...backend })),
    ),
  );
  const tunnelled = tunnel === undefined ? [] : [...tunnel.remotes.keys()].flatMap((nodeId) => memberFlows(tunnel, nodeId));
  return [...bridgeFlows(bridge, settings, spec.forwards), ...balanced, ...tunnelled];
}

/** The tunnel's packets from and to a different member. */
export function memberFlows({ wireguard, local, port, remotes }: MeshTunnel, nodeId: number): Flow[] {
  const peer = wireguard?.peers.find((one) => one.nodeId === nodeId);
  const outer = wireguard && peer ? udpFlows(peer.endpoint, wireguard.own.endpoint, wireguard.port) : [];
  const remote = remotes.get(nodeId);
  return remote === undefined ? [] : [...outer, ...udpFlows(remote, local, port, wireguard?.name)];
}

const udpFlows = (source: string, destination: string, port: number, iif?: string): Flow[] =>
  tunnelFlows({ family: familyOf(source), state: 'untracked', protocol: 'udp', ports: onePort(port), iif, source, destination });
