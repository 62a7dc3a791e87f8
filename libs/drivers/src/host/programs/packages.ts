/** Names of packages on this host's distribution. The code names them as Debian and Ubuntu do. */
import { existsSync, readFileSync } from '../lanes/blocking.js';

export type Family = 'debian' | 'fedora' | 'arch';

/** Only the names that differ. Where Debian has QEMU's modules in one package, the key names the module after a colon. */
const NAMES: Readonly<Record<string, Partial<Record<Family, string>>>> = {
  'qemu-system-x86': { fedora: 'qemu-kvm-core' },
  'qemu-system-arm': { fedora: 'qemu-kvm-core', arch: 'qemu-system-aarch64' },
  'qemu-utils': { fedora: 'qemu-img', arch: 'qemu-img' },
  'qemu-system-modules-spice': { fedora: 'qemu-char-spice', arch: 'qemu-chardev-spice' },
  'qemu-system-common:usb-redir': { fedora: 'qemu-device-usb-redirect', arch: 'qemu-hw-usb-redirect' },
  'qemu-system-common:usb-host': { fedora: 'qemu-device-usb-host', arch: 'qemu-hw-usb-host' },
  'qemu-system-common:virtio-gpu-pci': { fedora: 'qemu-device-display-virtio-gpu-pci', arch: 'qemu-hw-display-virtio-gpu-pci' },
  ovmf: { fedora: 'edk2-ovmf', arch: 'edk2-ovmf' },
  'qemu-efi-aarch64': { fedora: 'edk2-aarch64', arch: 'edk2-aarch64' },
  'swtpm-tools': { arch: 'swtpm' },
  seabios: { fedora: 'seabios-bin' },
  genisoimage: { fedora: 'xorriso', arch: 'libisoburn' },
  'dnsmasq-base': { fedora: 'dnsmasq', arch: 'dnsmasq' },
  iproute2: { fedora: 'iproute' },
  'xz-utils': { fedora: 'xz', arch: 'xz' },
  mount: { fedora: 'util-linux', arch: 'util-linux' },
  'thin-provisioning-tools': { fedora: 'device-mapper-persistent-data' },
  'zfsutils-linux': { fedora: 'zfs', arch: 'zfs-utils' },
};

/** Distributions that are not known get Debian's names. @param osRelease The text of `/etc/os-release`. */
export function familyOf(osRelease: string): Family {
  const ids = [...osRelease.matchAll(/^ID(?:_LIKE)?=["']?([^"'\n]*)/gm)].flatMap(([, names = '']) => names.split(' '));
  return (['fedora', 'arch'] as const).find((family) => ids.includes(family)) ?? 'debian';
}

const hostFamily = (): Family => familyOf(existsSync('/etc/os-release') ? readFileSync('/etc/os-release', 'utf8') : '');

export const packageName = (debian: string, family = hostFamily()): string => NAMES[debian]?.[family] ?? debian.replace(/:.*/, '');

/** A sentence without its full stop. */
export function installAdvice(...debian: readonly string[]): string {
  const names = [...new Set(debian.map((name) => `"${packageName(name)}"`))];
  return `Install the ${names.length > 1 ? 'packages' : 'package'} ${names.join(', ')}`;
}
