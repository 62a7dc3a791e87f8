import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isWindows } from '@incus/api/instances/vm-hardware.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { firmwareKind } from '@incus/drivers/instance/qemu/firmware/firmware.js';

/** Names of checks of `incus admin doctor`. */
export interface VmRequirements {
  /** The VM does not start without these. */
  readonly required: readonly string[];
  /** It starts without these, but loses a feature. */
  readonly wanted: readonly string[];
}

const FIRMWARE_CHECKS = { own: [], plain: [], secure: ['secure-boot'], bios: ['csm'] } as const;

/** What a VM needs from its host. */
export function machineNeeds({
  expandedConfig: config,
  expandedDevices,
}: Pick<InstanceRecord, 'expandedConfig' | 'expandedDevices'>): VmRequirements {
  const devices = Object.values(expandedDevices);
  const disks = devices.filter(({ type }) => type === 'disk');
  const shares = disks.filter(({ path = '', 'io.bus': bus }) => path !== '' && path !== '/' && bus !== '9p');
  const onlyIf = (isNeeded: boolean, name: string): string[] => (isNeeded ? [name] : []);
  // 9p stands in for virtiofsd, except for these.
  const needsVirtiofs = ({ 'io.bus': bus, pool, source = '' }: ConfigMap): boolean =>
    bus === 'virtiofs' || (pool ? source.includes('/') : Boolean(config['raw.idmap']));
  return {
    required: [
      ...['qemu', 'display', 'uefi', ...firmwareChecks(config)],
      ...onlyIf(
        devices.some(({ type }) => type === 'tpm'),
        'swtpm',
      ),
      ...onlyIf(
        devices.some(({ type }) => type === 'usb'),
        'usb-passthrough',
      ),
      ...onlyIf(
        disks.some(({ source }) => source === 'cloud-init:config' || source === 'agent:config'),
        'genisoimage',
      ),
      ...onlyIf(shares.some(needsVirtiofs), 'virtiofsd'),
    ],
    wanted: ['kvm', isWindows(config) ? 'windows-agent' : 'agent', ...onlyIf(shares.length > 0, 'virtiofsd')],
  };
}

function firmwareChecks(config: ConfigMap): readonly string[] {
  try {
    return FIRMWARE_CHECKS[firmwareKind(config)];
  } catch {
    // `raw.qemu` has an unclosed quote. The start reports that, and it says nothing about the host.
    return [];
  }
}
