/** With `use_devicesfile=1`, the default of RHEL and Fedora, LVM sees only the devices that its devices file lists. */
import { join } from 'node:path';
import { because } from '@incus/base/refusal.js';
import { runOk } from '../programs/programs.js';
import { isPresent } from '../../host/lanes/files.js';

/** Without the file LVM sees every device. Adding one would create it, and hide all others. */
async function isInUse(): Promise<boolean> {
  const settings = await runOk(['lvm', 'config', '--typeconfig', 'full', 'devices']);
  const name = /^\s*devicesfile="(.+)"$/m.exec(settings)?.[1];
  const directory = join(process.env['LVM_SYSTEM_DIR'] ?? '/etc/lvm', 'devices');
  return /^\s*use_devicesfile=1$/m.test(settings) && name !== undefined && (await isPresent(join(directory, name)));
}

/** Only for a pool's own loop file, or a disk that the operator has named as its source. Safe to repeat. */
export async function listDevice(device: string): Promise<void> {
  if (await isInUse()) await runOk(['lvm', 'lvmdevices', '--yes', '--adddev', device]);
}

/** Before a loop file is deleted: every LVM command would warn of its entry. */
export async function unlistDevice(device: string): Promise<void> {
  if ((await isInUse()) && (await runOk(['lvm', 'lvmdevices'])).includes(`Device ${device} `))
    await runOk(['lvm', 'lvmdevices', '--yes', '--deldev', device]);
}

/** For a message about a missing group. The daemon does not look for it on devices that the operator has left out. */
export const devicesFileAdvice = async (group: string): Promise<string> =>
  (await isInUse()) ? `. LVM sees only the disks in its devices file: run "vgimportdevices ${group}", or "lvmdevices --adddev DISK"` : '';

/** The `detail` of such a message. */
export const MISSING_GROUP = because('not-found', '', { label: 'List the volume groups, as root on the server', command: 'vgs' });
