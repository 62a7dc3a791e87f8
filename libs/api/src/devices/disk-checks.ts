import type { ConfigMap } from '../values/config-map.js';
import { isFalse, isTrue, quote } from '../values/go-text.js';
import type { DeviceCheck, DeviceContext, Subject } from './device-context.js';
import { dependentDisks, isDependentDisk, isRootDisk, isTmpfsDisk } from './devices.js';
import { DISK_BURST_OPTIONS, diskBurstError } from './disk-limits.js';
import { diskOptionsError } from './mount-options.js';
import { isSame, optionError } from './option-checks.js';
import { octalMode } from '../values/file-mode.js';
import { isBool } from '../values/value-checks.js';
import { unixId } from './device-config-keys.js';
import { type KeyRules, safe } from '../values/key-rules.js';

export const checkDisk: DeviceCheck = (subject, context) =>
  optionError(subject, context) ??
  diskError(subject, context) ??
  hostPathError(subject.device, context) ??
  attachmentError(subject.device, context) ??
  burstError(subject.device, context) ??
  tmpfsError(subject.device, context) ??
  mountError(subject, context) ??
  initialError(subject, context) ??
  dependentError(subject, context);

function diskError({ name, device, diskPaths }: Subject, context: DeviceContext): string | undefined {
  const isRoot = device.path === '/';
  const source = device.source ?? '';
  const isCeph = source.startsWith('ceph:') || source.startsWith('cephfs:');
  const isLocal = source !== '' && source !== 'cloud-init:config' && source !== 'agent:config' && !isCeph && !isTmpfsDisk(device);
  if (context.instanceType === 'container' && device['io.bus']) return 'IO bus configuration cannot be applied to containers';
  if (context.instanceType === 'container' && device['io.cache']) return 'IO cache configuration cannot be applied to containers';
  if (context.instanceType === 'container' && device['io.threads']) return 'IO threads configuration cannot be applied to containers';
  if (device['io.bus'] === 'sata' && isTrue(device.readonly)) return 'A SATA disk cannot be read-only. Use a different io.bus';
  if (device.required && device.optional) return 'Cannot use both "required" and deprecated "optional" properties at the same time';
  if (source === '' && !isRoot) return 'Disk entry is missing the required "source" or "path" property';
  // The start refuses one that passes here.
  const isOld = context.isArriving === true || isSame(device, context.existing?.[name]);
  if (context.instanceType === 'container' && device.pool && !device.path && !isOld) {
    return 'Custom filesystem volumes require a path to be defined';
  }
  if (isRoot && source !== '') return 'Root disk entry may not have a "source" property set';
  if (isRoot && !device.pool) return 'Root disk entry must have a "pool" property set';
  if (device.size && !isRoot && !isTmpfsDisk(device)) return 'Only the root disk may have a size quota';
  if (device['size.state'] && !isRoot) return 'Only the root disk may have a migration size quota';
  // The client of such a disk need not know what the host has at the path.
  const takesAnyPath = device.shift === 'auto' || isTrue(device['source.create']);
  // The change of a different device does not wait for the share of this one.
  const isLookedAt = !takesAnyPath && !isSame(device, context.stored?.[name]);
  if (device.recursive && (isRoot || (isLookedAt && context.isDirectory?.(source) === false))) {
    return 'The recursive option is only supported for additional bind-mounted paths';
  }
  // With shift=auto the driver prepares the mounts itself, and makes each one read-only.
  if (isTrue(device.recursive) && isTrue(device.readonly) && device.shift !== 'auto') {
    return "Recursive read-only bind-mounts aren't currently supported by the kernel";
  }
  if (!isCeph && (device['ceph.cluster_name'] || device['ceph.user_name'])) {
    return `Invalid options ceph.cluster_name/ceph.user_name for source ${quote(source)}`;
  }
  if ((diskPaths.get(device.path ?? '') ?? 0) > 1) return `More than one disk device uses the same path ${quote(device.path ?? '')}`;
  const isAbsolute = source.startsWith('/');
  if (isLocal && !device.pool && !isAbsolute) return 'Source path must be absolute for local sources';
  if (!device.pool) return undefined;
  if (device.shift) {
    return 'The "shift" property cannot be used with custom storage volumes (set "security.shifted=true" on the volume instead)';
  }
  return isAbsolute ? 'Storage volumes cannot be specified as absolute paths' : undefined;
}

function hostPathError(disk: Readonly<ConfigMap>, { instanceType }: DeviceContext): string | undefined {
  const option = isTrue(disk['source.create']) ? 'source.create' : disk.shift === 'auto' ? 'shift=auto' : undefined;
  if (option === undefined) return undefined;
  if (instanceType === 'virtual-machine') return `${quote(option)} is only supported on containers`;
  return disk.source?.startsWith('/') ? undefined : `${quote(option)} needs a path of the host as "source"`;
}

const NOT_FOR_TMPFS = ['limits.max', 'limits.read', 'limits.write', 'recursive', 'shift'];

function tmpfsError(disk: Readonly<ConfigMap>, { instanceType }: DeviceContext): string | undefined {
  if (!isTmpfsDisk(disk)) return undefined;
  if (instanceType === 'virtual-machine') return `Disks with source=${disk.source} are only supported by containers`;
  if (!disk.path) return 'A tmpfs disk needs the "path" property';
  const useless = NOT_FOR_TMPFS.find((option) => disk[option]);
  return useless === undefined ? undefined : `The ${quote(useless)} property cannot be used with a tmpfs disk`;
}

/** Older releases ignored such options, so a disk that has one already keeps working. */
function mountError({ name, device, own }: Subject, context: DeviceContext): string | undefined {
  if (context.isArriving === true || own[name] === undefined || isSame(device, context.existing?.[name])) return undefined;
  return diskOptionsError(device, (path) => path.startsWith('/dev/') || context.isDirectory?.(path) === false);
}

const INITIAL_RULES: KeyRules = {
  'initial.copy': safe(isBool),
  'initial.gid': safe(unixId),
  'initial.mode': safe(octalMode),
  'initial.uid': safe(unixId),
};

function initialError({ name, device }: Subject, { instanceType, existing }: DeviceContext): string | undefined {
  if (isTrue(device['initial.copy']) && !isSame(device, existing?.[name])) {
    if (isRootDisk(device)) return `The "initial.copy" property can't be used with the root path`;
    if (!device.pool) return 'The "initial.copy" property can only be used with custom storage volumes';
  }
  if (isRootDisk(device) || !(device.pool || isTmpfsDisk(device))) return undefined;
  for (const [option, value] of Object.entries(device).filter(([key]) => key.startsWith('initial.'))) {
    const check = INITIAL_RULES[option];
    if (check === undefined)
      return `Non-root disk device only supports initial.uid, initial.gid, initial.mode and initial.copy configuration, not ${quote(option)}`;
    if (instanceType === 'virtual-machine') return `The ${quote(option)} property is only supported on containers`;
    const error = value === '' ? undefined : check(value);
    if (error !== undefined) return `Invalid value for device option ${quote(option)}: ${error}`;
  }
  return undefined;
}

function attachmentError(disk: Readonly<ConfigMap>, { instanceType }: DeviceContext): string | undefined {
  if (disk.path === '/' && isFalse(disk.attached)) return 'The root disk cannot be detached';
  if (!disk.wwn) return undefined;
  if (instanceType === 'container') return 'WWN cannot be applied to containers';
  const isFolder = Boolean(disk.path) && disk.path !== '/';
  return isFolder || (disk['io.bus'] || 'virtio-scsi') !== 'virtio-scsi' ? 'WWN can only be set on virtio-scsi disks' : undefined;
}

function burstError(disk: Readonly<ConfigMap>, { instanceType }: DeviceContext): string | undefined {
  if (!DISK_BURST_OPTIONS.some((option) => disk[option])) return undefined;
  return instanceType === 'container' ? 'Burst I/O limits cannot be applied to containers' : diskBurstError(disk);
}

/** An export has a dependent volume in a directory with the name of its disk, beside these. */
const TAKEN_IN_EXPORTS = /\/|^\.\.?$|^(container|snapshots|virtual-machine(-snapshots|\.img)?|index\.yaml)$/;

function dependentError({ name, device, all }: Subject, { instanceType }: DeviceContext): string | undefined {
  if (!isTrue(device.dependent)) return undefined;
  if (!isDependentDisk(device)) return 'The "dependent" property can only be used with custom storage volumes';
  if (instanceType === '') return 'A profile cannot have a dependent disk: the volume belongs to one instance';
  if (TAKEN_IN_EXPORTS.test(name)) return `A dependent disk cannot be named ${quote(name)}`;
  const volumeOf = ({ pool, source = '' }: Readonly<ConfigMap>): string => `${pool}/${source.split('/')[0]}`;
  const twin = dependentDisks(all).find(([other, disk]) => other !== name && volumeOf(disk) === volumeOf(device));
  return twin === undefined ? undefined : `Disk ${quote(twin[0])} makes this volume dependent already. Set "dependent" on one of them`;
}
