/** The AppArmor rules for a VM's QEMU and swtpm. Pure. */
import { isTrue } from '@incus/api/values/go-text.js';
import { escapePath } from '../../../host/kernel/apparmor.js';
import { entriesOf, optionsIn } from '../options/option-entries.js';
import { parseRawConfig } from '../options/raw-config.js';
import { startsPrograms } from '../options/raw-devices.js';
import { rawArguments } from '../options/raw-options.js';

type Config = Readonly<Record<string, string>>;

/** @param path Without symbolic links. */
export const fileRule = (path: string, access: string): string => `"${escapePath(path)}" ${access},`;

/** For a directory and everything below it. */
export const treeRule = (path: string, access: string): string => `"${escapePath(path.replace(/\/$/, ''))}/{,**}" ${access},`;

/** Both programs start as root, change to the user `nobody`, and talk over sockets that the daemon hands them. */
const COMMON = [
  '#include <abstractions/base>',
  '#include <abstractions/openssl>',
  '#include if exists <abstractions/nss-systemd>',
  'capability dac_override dac_read_search setgid setuid,',
  '/etc/{nsswitch.conf,passwd,group} r,',
  '/sys/kernel/mm/{hugepages,transparent_hugepage}/{,**} r,',
  'signal (receive),',
  'unix,',
];

const QEMU = [
  // QEMU attaches to TAP devices by name, while it still is root.
  'capability ipc_lock net_admin sys_rawio sys_resource,',
  // libusb listens to udev.
  'network netlink raw,',
  '/dev/{kvm,vhost-net,vhost-vsock,net/tun,iommu,udmabuf} rw,',
  '/dev/vfio/** rw,',
  '/dev/bus/usb/{,*/} r,',
  '/dev/ r,',
  '/etc/{machine-id,os-release} r,',
  '/etc/{qemu,gnutls,pki/tls,crypto-policies}/** r,',
  '/run/udev/data/* r,',
  // Modules of a QEMU whose package was upgraded while it runs.
  '/run/qemu/*/*.so mr,',
  '/sys/{bus,class}/{,**} r,',
  '/sys/devices/** r,',
  '/sys/module/{vhost,kvm,kvm_amd,kvm_intel}/** r,',
  // Firmware and option ROMs.
  '/usr/share/** rk,',
  '@{PROC}/{version,cmdline,sys/vm/max_map_count} r,',
  '@{PROC}/@{pid}/{cgroup,cmdline,cpuset,gid_map,uid_map,mounts,fd/} r,',
  '@{PROC}/@{pid}/task/*/comm rw,',
];

/** What `raw.qemu` commonly adds: VNC, user networking, terminals, USB devices by their ids. */
const RAW_QEMU = ['#include <abstractions/nameservice>', '#include <abstractions/consoles>', '/dev/ptmx rw,', '/dev/bus/usb/*/* rw,'];

/** Network back ends start these, and the scripts and helpers that they name. They run outside of the profile, as root's own choice. */
function programRules(config: Config): string[] {
  const [words, sections] = [rawArguments(config['raw.qemu']), parseRawConfig(config['raw.qemu.conf'])];
  if (!startsPrograms(words, sections)) return [];
  const entries = [...optionsIn(words).map(entriesOf), ...sections.map((section) => section.entries)];
  const named = entries.flatMap((one) => ['script', 'downscript', 'helper'].flatMap((key) => one.get(key) ?? []));
  const usual = ['/usr/lib/qemu/qemu-bridge-helper', '/usr/libexec/qemu-bridge-helper', '/etc/qemu-ifup', '/etc/qemu-ifdown'];
  return [...new Set([...usual, ...named.filter((path) => path.startsWith('/'))])].map((path) => fileRule(path, 'PUx'));
}

const rawQemuKeys = (config: Config): string[] => Object.keys(config).filter((key) => key.startsWith('raw.qemu') && config[key] !== '');

/** The rules that do not depend on `raw.apparmor` or on the paths of a VM. */
export const qemuRules = (config: Config): string[] => [
  ...COMMON,
  ...QEMU,
  ...(rawQemuKeys(config).length > 0 ? [...RAW_QEMU, ...programRules(config)] : []),
  // AppArmor reports a memfd of huge pages under this name when QEMU sets its size.
  ...(isTrue(config['limits.memory.hugepages']) ? ['/ rw,'] : []),
];

/** @param volume Holds the state, whose directory is renamed after a live migration. @param folder The VM's run directory. */
export const tpmRules = (program: string, volume: string, folder: string): string[] => [
  ...COMMON,
  'capability chown fowner fsetid,',
  // The kernel asks for it when swtpm loads its seccomp filter, which works without it.
  'deny capability sys_admin,',
  fileRule(program, 'mr'),
  `"${escapePath(volume)}/tpm.*/{,**}" rwk,`,
  `"${escapePath(folder)}/{pair-*,*.log}" rw,`,
];

/** The absolute paths that `raw.qemu` and the keys below it name. These keys grant the rights of root anyway. */
export function pathsInRawKeys(config: Config): string[] {
  // The kernel's command line names paths of the guest.
  const words = rawArguments(config['raw.qemu']).filter((_word, index, all) => !/^--?append$/.test(all[index - 1] ?? ''));
  const texts = [...words, ...rawQemuKeys(config).flatMap((key) => (key === 'raw.qemu' ? [] : (config[key] ?? '')))];
  const quoted = texts.flatMap((text) => [...text.matchAll(/"([^"\n]*)"|'([^'\n]*)'/g)].map(([, one, other]) => one ?? other ?? ''));
  // Values of raw.qemu.conf need no quotes.
  const values = parseRawConfig(config['raw.qemu.conf']).flatMap(({ entries }) => [...entries.values()]);
  const options = [...words, ...quoted, ...values].flatMap((word) => word.split(/(?<!,),(?!,)/));
  return [...new Set(options.flatMap((option) => /^(?:[\w.-]+[=:])*(\/[^/].*)$/.exec(option)?.[1]?.replaceAll(',,', ',') ?? []))];
}
