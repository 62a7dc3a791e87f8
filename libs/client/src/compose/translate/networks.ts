import { APPLY_KEYS, type ApplyObject, bareObject } from '@incus/api/server/apply.js';
import { NETWORK_NAME_KEY, stackNetworkName } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../yaml-value.js';
import { given, oneOf, prefixed, requireKnownKeys } from './known-keys.js';
import { type KnownNetwork, servicesOf, type Stack } from './stack.js';
import { subnetKeys } from './subnets.js';

const OPTION = 'com.docker.network';
const [MTU, MASQUERADE, ICC] = [`${OPTION}.driver.mtu`, `${OPTION}.bridge.enable_ip_masquerade`, `${OPTION}.bridge.enable_icc`];
const IPV6 = `${OPTION}.enable_ipv6`;
const CREATE_ADVICE = 'Create the network with "incus network create", and mark it as external';

export interface StackNetwork extends KnownNetwork {
  /** Undefined for one that the stack does not own. */
  readonly object: ApplyObject | undefined;
}

/** The networks of a service by their keys, with its options for each. */
export function attachmentsOf(service: YamlValue): ReadonlyMap<string, YamlValue> {
  const networks = service.get('networks');
  if (networks.entries().size > 0 || service.get('network_mode').text() !== '') return networks.entries();
  return new Map([['default', networks.get('default')]]);
}

/** Projects can share their networks, so only those of this project's stacks are found by their names in Docker. */
const existing = ({ server }: Stack, name: string): KnownNetwork | undefined =>
  server.networks.find((one) => one.name === name) ??
  server.networks.find(({ config }) => config[NETWORK_NAME_KEY] === name && config[APPLY_KEYS.set]?.startsWith(`${server.project}/`));

function configOf(stack: Stack, key: string, value: YamlValue): ConfigMap {
  const options = value.get('driver_opts');
  oneOf(value.get('driver'), ['bridge', 'overlay'], CREATE_ADVICE);
  requireKnownKeys(options, [MTU, MASQUERADE, ICC, IPV6], { [`${OPTION}.bridge.name`]: CREATE_ADVICE });
  requireKnownKeys(value.get('x-incus'), ['config']);
  if (!options.get(ICC).flag(true)) options.get(ICC).fail('not supported. Set security.acls below x-incus.config of the network');
  const isInternal = value.get('internal').flag();
  const familyKeys = (family: 4 | 6): ConfigMap => {
    const statics = [...servicesOf(stack).values()]
      .map((service) => service.get('networks').get(key).get(`ipv${family}_address`))
      .filter((one) => one.text() !== '');
    if (!value.get(`enable_ipv${family}`).flag(family === 4 || options.get(IPV6).flag()))
      return statics[0]?.fail(`it needs "enable_ipv${family}: true" on the network`) ?? { [`ipv${family}.address`]: 'none' };
    return given({
      ...subnetKeys(value.get('ipam'), family, statics),
      [`ipv${family}.nat`]: String(!isInternal && options.get(MASQUERADE).flag(true)),
      [`ipv${family}.routing`]: isInternal && 'false',
    });
  };
  return {
    ...prefixed('user.', value.get('labels').textMap()),
    ...familyKeys(4),
    ...familyKeys(6),
    ...given({ 'bridge.mtu': options.get(MTU).text() }),
  };
}

/** @throws Error for a network whose isolation or addresses the file relies on */
function replacedByProfile({ layout, files }: Stack, key: string, value: YamlValue): undefined {
  if (key === 'default' && value.entries().size === 0) return;
  const hasSettings = value.get('internal').flag() || ['ipam', 'driver_opts', 'x-incus'].some((name) => value.get(name).isGiven);
  if (layout.shared_network === undefined || hasSettings) value.fail(`the stack cannot have networks of its own. ${layout.reason}`);
  oneOf(value.get('driver'), ['bridge', 'overlay'], CREATE_ADVICE);
  files.warn(value.problem(`its services use the network of the default profile, where all others reach them: ${layout.reason}`));
}

/** @returns Undefined for the network of the default profile. @throws Error */
export function networkOf(stack: Stack, key: string): StackNetwork | undefined {
  const value = stack.root.get('networks').get(key);
  requireKnownKeys(value, [
    'name',
    'external',
    'driver',
    'driver_opts',
    'ipam',
    'internal',
    'enable_ipv4',
    'enable_ipv6',
    'attachable',
    'labels',
  ]);
  const [written, name] = [value.get('name').text(), stackNetworkName(stack.server.project, stack.name, key)];
  const found = existing(stack, written || key);
  if (value.get('external').flag()) {
    const advice = 'Apply the file that has it, or create it with "incus network create NAME --type=mesh"';
    return { ...(found ?? value.fail(`the network ${quote(written || key)} does not exist. ${advice}`)), object: undefined };
  }
  if (written !== '' && found !== undefined && found.name !== name) {
    stack.files.warn(value.problem(`the network ${quote(written)} exists already, and is used as it is. Mark it as external`));
    return { ...found, object: undefined };
  }
  if (!stack.layout.own_networks) return replacedByProfile(stack, key, value);
  const config = {
    ...configOf(stack, key, value),
    [NETWORK_NAME_KEY]: written || `${stack.name}_${key}`,
    ...value.get('x-incus').get('config').textMap(),
  };
  const description = `Network ${key} of stack ${stack.name}`;
  return { name, type: 'mesh', config, object: { ...bareObject('network', name), type: 'mesh', description, config, exclusive: true } };
}
