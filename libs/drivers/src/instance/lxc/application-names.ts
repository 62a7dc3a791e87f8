/** The host name, `/etc/hosts` and `/etc/resolv.conf` of an application container. */
import { hostname } from 'node:os';
import { HOST_GATEWAY, hostEntries } from '@incus/api/instances/oci-network.js';
import { listItems } from '@incus/api/values/go-text.js';
import { withoutPrefix } from '@incus/api/devices/nic-checks.js';
import { ifPresent } from '../../host/files/if-present.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { readFile, writeFile } from '../../host/lanes/files.js';
import type { ApplicationFiles } from './application-files.js';

type Named = Pick<ContainerSpec, 'name' | 'config' | 'nics' | 'sharedNetwork'>;

/** The contents of the three files. */
export type NameFiles = Readonly<Record<'hostname' | 'hosts' | 'resolvConf', string>>;

const LOCAL_HOSTS = '127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n';

export function hostnameOf({ name, config, sharedNetwork }: Named): string {
  if (sharedNetwork?.kind === 'instance') return sharedNetwork.hostname;
  return config['oci.hostname'] || (sharedNetwork === undefined ? name : hostname());
}

/** What the files have at the start. With a network of its own, the container's DHCP client fills in the last two. */
export async function prepareNames(spec: Named, files: ApplicationFiles): Promise<NameFiles> {
  const name = `${hostnameOf(spec)}\n`;
  if (spec.sharedNetwork === undefined) await writeFile(files.hostsTemplate, hostsTemplate(spec), { mode: 0o600 });
  if (spec.sharedNetwork?.kind !== 'host') return { hostname: name, hosts: '', resolvConf: '' };
  const ofHost = async (path: string): Promise<string> => (await ifPresent(readFile(path, 'utf8'))) ?? '';
  const own = spec.config['oci.hostname'] ? `127.0.1.1\t${name}` : '';
  return {
    hostname: name,
    hosts: `${extraHosts(spec, '127.0.0.1')}${own}${(await ofHost('/etc/hosts')) || LOCAL_HOSTS}`,
    resolvConf: withDnsKeys(await ofHost('/etc/resolv.conf'), spec.config),
  };
}

/** For further commands in a running container. */
export async function hostnameVariable({ config }: Named, files: ApplicationFiles): Promise<Record<string, string>> {
  const name = config['oci.init'] ? await ifPresent(readFile(files.givenHostname, 'utf8')) : undefined;
  return name === undefined ? {} : { HOSTNAME: name.trim() };
}

/** See dhcp-hosts.c. The DHCP client does not know routed NICs. */
export function hostsTemplate(spec: Named): string {
  const host = hostnameOf(spec);
  const domain = spec.config['oci.hostname'] && !host.includes('.') ? spec.config['oci.dns.domain'] : undefined;
  // The first name is the one that `hostname -f` prints.
  const names = [...new Set([...(domain ? [`${host}.${domain}`] : []), host, host.split('.')[0], spec.name])].join(' ');
  const routed = spec.nics.every((nic) => nic.routed !== undefined) ? spec.nics[0]?.routed : undefined;
  const own = withoutPrefix(routed?.addresses[0] ?? '@own');
  return `${LOCAL_HOSTS}${extraHosts(spec, routed?.gateways[0]?.via ?? '@gateway')}${own}\t${names}\n`;
}

const extraHosts = ({ config }: Named, gateway: string): string =>
  hostEntries(config['oci.hosts'])
    .map(([name, address]) => `${address === HOST_GATEWAY ? gateway : address}\t${name}\n`)
    .join('');

/** The host's `resolv.conf` with the container's `oci.dns.*`. Of `search` and `domain`, the last line counts. */
export function withDnsKeys(text: string, config: Named['config']): string {
  const items = (key: string): string[] => listItems(config[`oci.dns.${key}`]);
  const line = (word: string, values: readonly string[]): string[] => (values.length === 0 ? [] : [`${word} ${values.join(' ')}`]);
  const servers = items('nameservers').map((server) => `nameserver ${server}`);
  const kept = text.split('\n').filter((one) => one !== '' && (servers.length === 0 || !one.startsWith('nameserver')));
  const added = [...servers, ...line('search', [...items('domain'), ...items('search')]), ...line('options', items('options'))];
  return [...kept, ...added].map((one) => `${one}\n`).join('');
}
