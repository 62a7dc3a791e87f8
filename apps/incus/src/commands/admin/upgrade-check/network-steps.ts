/** The upgrade steps that close a way through the network. */
import { hostSideOf } from '@incus/api/devices/proxy-device.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { needsNetworkGrant } from '@incus/api/projects/project-reach.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { ServerFacts } from './server-facts.js';

const devicesOf = ({ expanded_devices: devices = {} }: Instance): ConfigMap[] => Object.values(devices);

export const restrictedProjects = ({ projects }: ServerFacts): string[] =>
  projects.flatMap(({ name, config }) => (isRestrictedProject(config) ? `project ${name}` : []));

export function ungrantedNetworks({ projects, networks, instances }: ServerFacts): string[] {
  const shared = networks.filter(({ project }) => project === 'default');
  const users = Map.groupBy(instances, ({ project }) => project);
  return projects
    .filter(({ config }) => !isTrue(config['features.networks']))
    .flatMap(({ name, config }) => {
      const used = new Set(users.get(name)?.flatMap((instance) => devicesOf(instance).map(({ network }) => network)));
      return shared.flatMap((one) =>
        used.has(one.name) && needsNetworkGrant(config, one) ? `network ${one.name} in project ${name}` : [],
      );
    });
}

export const natBridges = ({ networks }: ServerFacts): string[] =>
  networks.flatMap(({ name, type, config }) =>
    type === 'bridge' && (isTrue(config['ipv4.nat']) || isTrue(config['ipv6.nat'])) ? `network ${name}` : [],
  );

/** The API does not show the host's firewall. */
export function judgedPorts({ instances, networks }: ServerFacts): Instance[] {
  const withAcls = new Set(networks.flatMap(({ name, config }) => (config['security.acls'] ? name : [])));
  return instances.filter((instance) => {
    const hasAcls = devicesOf(instance).some((device) => device['security.acls'] || withAcls.has(device['network'] ?? ''));
    return devicesOf(instance).some((device) => hostSideOf(device) && !isTrue(device['nat']) && (hasAcls || device['connect.source']));
  });
}
