import { isTrue, listItems } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { launchForking } from '../../host/helpers/launch.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import { ifPresent } from '../../host/files/if-present.js';
import { inRouteOrder } from '../spec/default-route.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { FamilyAddressing, NicSpec } from '../spec/nic.js';
import { readFile, rename, writeFile } from '../../host/lanes/files.js';
import type { ApplicationFiles } from './application-files.js';

/** The command that configures the NICs of an application container and keeps their leases: see dhcp.c. */
export function dhcpCommand(sidecarPath: string, files: ApplicationFiles, { name, config, nics }: ContainerSpec): [string, ...string[]] {
  const dns = ['nameservers', 'search', 'domain'].map((key) => listItems(config[`oci.dns.${key}`]).join(' '));
  // LXC sets the addresses of the other kinds.
  const interfaces = inRouteOrder(nics.filter(({ routed }) => routed === undefined)).flatMap(interfaceWords);
  const options = [
    ...[`--hosts=${files.hosts}`, `--template=${files.hostsTemplate}`, `--options=${listItems(config['oci.dns.options']).join(' ')}`],
    `--mesh=${nics.flatMap((nic) => (nic.mesh === undefined ? [] : [nic.name])).join(' ')}`,
    ...(isTrue(config['oci.dns.resolver']) ? ['--resolver', `--names=${listItems(config['oci.dns.names']).join(' ')}`] : []),
  ];
  return [sidecarPath, 'dhcp', ...options, files.dhcpRecord, files.dhcpLog, files.order, files.resolvConf, name, ...dns, ...interfaces];
}

const interfaceWords = ({ name, addressing }: NicSpec): string[] => [
  name,
  ...familyWords(addressing?.ipv4),
  ...familyWords(addressing?.ipv6),
];

/** An address without a prefix length is one that the DHCP server gives to this NIC. */
const familyWords = ({ address, gateway }: FamilyAddressing = { address: '', gateway: '' }): string[] => [
  address === 'none' || address.includes('/') ? address : 'auto',
  gateway || 'auto',
];

/** Saves the arguments of a {@link dhcpCommand}, so that a later daemon can start the client again. */
export async function saveDhcpCommand({ dhcpArguments }: ApplicationFiles, command: readonly string[]): Promise<void> {
  await writeFile(`${dhcpArguments}.new`, JSON.stringify(command.slice(1)), { mode: 0o600 });
  await rename(`${dhcpArguments}.new`, dhcpArguments);
}

/** Starts the client with its saved arguments, as LXC's hook does. @throws Fault `internal` */
export async function startDhcpClient(sidecarPath: string, files: ApplicationFiles, initPid: number): Promise<ProcessIdentity> {
  const words = JSON.parse(await readFile(files.dhcpArguments, 'utf8')) as string[];
  const failure = async (): Promise<Fault> =>
    new Fault('internal', `Failed to configure the network of the container: ${await dhcpComplaint(files)}`);
  return launchForking([sidecarPath, ...words], files.dhcpRecord, failure, { env: { LXC_PID: String(initPid) } });
}

/** The last line of the client's log. */
export const dhcpComplaint = async (files: ApplicationFiles): Promise<string> =>
  ((await ifPresent(readFile(files.dhcpLog, 'utf8'))) ?? '').trim().split('\n').pop() ?? '';
