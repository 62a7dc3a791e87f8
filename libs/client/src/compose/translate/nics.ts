/** How a service is connected: its NICs, its names and its published ports. */
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../yaml-value.js';
import { networkOwnerOf } from './dependencies.js';
import { given, numberOf, oneOf, requireKnownKeys } from './known-keys.js';
import { attachmentsOf, type StackNetwork } from './networks.js';
import { portDevices } from './ports.js';
import { instanceName, servicesOf, type Stack } from './stack.js';

export interface Connection {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
  /** Networks that do not reach across members. */
  readonly bridges: readonly string[];
}

/** By their keys. Undefined is that of the default profile. */
export type Networks = ReadonlyMap<string, StackNetwork | undefined>;

interface Nic {
  readonly network: StackNetwork | undefined;
  readonly options: YamlValue;
}

const NIC_KEYS = ['aliases', 'interface_name', 'ipv4_address', 'ipv6_address', 'mac_address', 'priority', 'gw_priority'];

const profileNics = ({ server }: Stack): [string, ConfigMap][] =>
  Object.entries(server.profileDevices).filter(([, { type }]) => type === 'nic');

const typeOf = ({ server }: Stack, nic: ConfigMap | undefined): string | undefined =>
  server.networks.find(({ name }) => name === nic?.['network'])?.type;

const isInternal = ({ network }: Nic): boolean => network?.config['ipv4.routing'] === 'false';

/** The first one has the default route and the published ports. */
function nicsOf(service: YamlValue, stack: Stack, networks: Networks): Nic[] {
  const nics = [...attachmentsOf(service)]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, options]) => {
      if (key !== 'default' && !stack.root.get('networks').entries().has(key))
        options.fail(`the network ${quote(key)} is not listed under "networks"`);
      requireKnownKeys(options, NIC_KEYS);
      return { network: networks.get(key), options };
    });
  const by = (key: string, a: Nic, b: Nic): number => numberOf(b.options.get(key)) - numberOf(a.options.get(key));
  // The network of the default profile can stand for several.
  const ofProfile = nics.find(({ network }) => network === undefined);
  return nics
    .filter((nic) => nic.network !== undefined || nic === ofProfile)
    .sort((a, b) => Number(isInternal(a)) - Number(isInternal(b)) || by('gw_priority', a, b) || by('priority', a, b));
}

/** The names beside that of its instance by which other services look for a service. */
function namesOf(key: string, service: YamlValue, stack: Stack): string[] {
  const links = [...servicesOf(stack).values()].flatMap((other) => other.get('links').texts()).map((link) => link.split(':'));
  const linked = links.flatMap(([target, alias]) => (target === key && alias !== undefined ? [alias] : []));
  const names = [key, service.get('container_name').text(), service.get('hostname').text(), ...linked];
  return names.filter((name) => name !== '' && name !== instanceName(stack, key));
}

/** On a shared network, the resolver of each service knows the other names of all. */
function resolverKeys(stack: Stack): ConfigMap {
  if (stack.layout.shared_network === undefined) return {};
  const entries = [...servicesOf(stack)].flatMap(([key, service]) => {
    const aliases = [...attachmentsOf(service).values()].flatMap((options) => options.get('aliases').texts());
    return [...namesOf(key, service, stack), ...aliases].map((name) => `${name}=${instanceName(stack, key)}`);
  });
  return entries.length === 0 ? {} : { 'oci.dns.names': [...new Set(entries)].sort().join(','), 'oci.dns.resolver': 'true' };
}

function nicDevices(key: string, service: YamlValue, stack: Stack, nics: readonly Nic[]): DevicesMap {
  const names = namesOf(key, service, stack);
  const devices = nics.map((nic, at) => {
    const { network, options } = nic;
    const [, inherited = {}] = profileNics(stack)[0] ?? [];
    const base = network === undefined ? inherited : { type: 'nic', network: network.name };
    const type = network?.type ?? typeOf(stack, base);
    const [own, hasAliases] = [options.get('aliases').texts(), type === 'mesh'];
    if (!hasAliases && stack.layout.shared_network === undefined && own.length > 0)
      options.get('aliases').fail('only a mesh network has aliases. Use one, or remove them');
    if (!hasAliases && names.length > 0) warnOfNames(key, service, stack);
    const isRouted = at === 0 && !isInternal(nic);
    const setsRoutes = type === 'mesh' || type === 'bridge' || type === 'ovn';
    const device = given({
      ...base,
      name: options.get('interface_name').text() || `eth${at}`,
      hwaddr: options.get('mac_address').text() || (at === 0 && service.get('mac_address').text()),
      'ipv4.address': options.get('ipv4_address').text(),
      'ipv6.address': options.get('ipv6_address').text(),
      'ipv4.gateway': setsRoutes && !isRouted && 'none',
      'ipv6.gateway': setsRoutes && isInternal(nic) && 'none',
      'dns.aliases': hasAliases && [...new Set([...names, `${stack.name}-${key}-1`, ...own])].join(','),
    });
    return [`eth${at}`, device] as const;
  });
  return Object.fromEntries(devices);
}

function warnOfNames(key: string, service: YamlValue, stack: Stack): void {
  if (stack.layout.shared_network !== undefined) return;
  const names = [...new Set(namesOf(key, service, stack))].map(quote).join(', ');
  stack.files.warn(
    service.problem(`outside the stack's own networks, other services reach it as ${quote(instanceName(stack, key))}, not as ${names}`),
  );
}

function nameKeys(service: YamlValue): ConfigMap {
  const list = (key: string): string =>
    service
      .get(key)
      .texts()
      .filter((text) => text !== '' && text !== '.')
      .join(',');
  return given({
    'oci.hostname': service.get('hostname').text(),
    'oci.dns.domain': service.get('domainname').text(),
    'oci.hosts': list('extra_hosts'),
    'oci.dns.nameservers': list('dns'),
    'oci.dns.search': list('dns_search'),
    'oci.dns.options': list('dns_opt'),
  });
}

/** `oci.network`. Empty: the service has a network namespace of its own. */
function sharedNetwork(service: YamlValue, stack: Stack): string {
  const [mode, owner] = [service.get('network_mode'), networkOwnerOf(service, stack)];
  const [, container] = /^container:(.+)$/.exec(mode.text()) ?? [];
  const instance = owner === undefined ? container : instanceName(stack, owner);
  if (
    instance === undefined &&
    oneOf(mode, ['host', 'none', 'bridge', 'default'], 'Use host, none, bridge or service:NAME, or list it under "networks"') !== 'host'
  )
    return '';
  return instance === undefined ? 'host' : `instance:${instance}`;
}

/** @param hasProfile Whether the service has the default profile, whose NICs are then replaced. */
export function connectionOf(key: string, service: YamlValue, stack: Stack, networks: Networks, hasProfile: boolean): Connection {
  const [mode, ports, shared] = [service.get('network_mode'), service.get('ports'), sharedNetwork(service, stack)];
  if (mode.text() !== '' && attachmentsOf(service).size > 0) mode.fail('it cannot be combined with "networks". Remove one');
  const masks = Object.fromEntries(
    profileNics(stack)
      .filter(() => hasProfile)
      .map(([name]) => [name, { type: 'none' }]),
  );
  if (shared !== '' || mode.text() === 'none') {
    if (service.get('mac_address').isGiven) service.get('mac_address').fail('the service has no NIC of its own. Remove it');
    if (ports.items().length > 0 && shared.startsWith('instance:')) ports.fail('publish them on the service whose network this one shares');
    if (ports.items().length > 0)
      stack.files.warn(ports.problem(`as in Docker, no ports are published with "network_mode: ${mode.text()}"`));
    return { config: { ...nameKeys(service), ...given({ 'oci.network': shared }) }, devices: masks, bridges: [] };
  }
  const nics = mode.text() === '' ? nicsOf(service, stack, networks) : [{ network: undefined, options: mode.with(undefined) }];
  const keepsProfile =
    nics.every(({ network, options }) => network === undefined && options.entries().size === 0) && !service.get('mac_address').isGiven;
  // Docker's default bridge has no names either.
  if (keepsProfile && mode.text() === '' && namesOf(key, service, stack).length > 0) warnOfNames(key, service, stack);
  const own = keepsProfile ? {} : nicDevices(key, service, stack, nics);
  const effective = keepsProfile ? profileNics(stack).map(([, nic]) => nic) : Object.values(own);
  if (effective.length === 0 && hasProfile && !hasOwnSettings(service) && mode.text() === '')
    stack.files.warn(service.problem(`it gets no network: the default profile has no NIC, and ${stack.layout.reason}`));
  const isOnMesh = !keepsProfile && (nics[0]?.network?.type ?? typeOf(stack, effective[0])) === 'mesh';
  return {
    config: {
      ...nameKeys(service),
      ...given({ 'oci.dns.resolver': !keepsProfile && 'true' }),
      ...(effective.length > 0 && resolverKeys(stack)),
    },
    devices: { ...(keepsProfile ? {} : masks), ...own, ...portDevices(ports, isOnMesh) },
    bridges: effective.flatMap((nic) => (typeOf(stack, nic) === 'bridge' ? [nic['network']!] : [])),
  };
}

/** These may give it a NIC. */
function hasOwnSettings(service: YamlValue): boolean {
  const own = service.get('x-incus');
  return own.isGiven && [...own.entries().keys()].join() !== 'routes';
}
