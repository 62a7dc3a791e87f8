import { Fault, messageOf } from '@incus/base/fault.js';
import { getIntegration, type IntegrationRecord } from '@incus/db/repositories/networks/network-integrations.repository.js';
import type { NetworkPeerRecord } from '@incus/db/repositories/networks/network-peers.repository.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { renderTemplate } from '@incus/drivers/image/template/template.js';
import type { OvnTransit } from '@incus/drivers/network/ovn/ovn-network.js';

/** Incus' default pattern for the names of transit switches. */
const PATTERN = 'ts-incus-{{ integrationName }}-{{ projectName }}-{{ networkName }}';

type Named = Pick<NetworkRecord, 'project' | 'name'>;

/** The name of the transit switch that a network shares with other OVN deployments. @throws Fault `invalid` for the pattern */
export const transitName = ({ name: integrationName, config }: IntegrationRecord, network: Named, peer: string): string =>
  renderTemplate(config['ovn.transit.pattern'] || PATTERN, {
    ...{ integrationName, projectName: network.project, networkName: network.name, peerName: peer },
  });

/** The switch that a network shares with networks of other OVN deployments. @throws Fault */
export function transitOf(integration: IntegrationRecord, network: Named, peer: string): OvnTransit {
  const { config } = integration;
  const get = (key: string): string => config[`ovn.${key}`] ?? '';
  const [northbound, southbound] = [get('northbound_connection'), get('southbound_connection')];
  if (northbound === '' || southbound === '')
    throw new Fault('invalid', `Network integration "${integration.name}" needs ovn.northbound_connection and ovn.southbound_connection`);
  const tls = get('ca_cert') === '' ? {} : { tls: { ca: get('ca_cert'), cert: get('client_cert'), key: get('client_key') } };
  return {
    name: transitName(integration, network, peer),
    northbound: { addresses: northbound, ...tls },
    southbound: { addresses: southbound, ...tls },
  };
}

/** The transit switches of a network. One with an unusable integration is left out, so that the network works without it. */
export const transitsOf = (
  view: View,
  network: Named,
  peers: readonly NetworkPeerRecord[],
  warn: (message: string) => void,
): OvnTransit[] =>
  peers.flatMap(({ name, targetIntegration }) => {
    if (targetIntegration === '') return [];
    try {
      return [transitOf(getIntegration(view, targetIntegration), network, name)];
    } catch (error) {
      warn(`Peer ${name} of network ${network.name} is not connected: ${messageOf(error)}`);
      return [];
    }
  });
