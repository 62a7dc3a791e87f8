import type { ConfigMap } from '../values/config-map.js';
import { isFalse, isTrue, quote } from '../values/go-text.js';
import type { DeviceCheck, DeviceContext, Subject } from './device-context.js';
import { isRootDisk } from './devices.js';
import { isSame, optionError } from './option-checks.js';

export const checkDisk: DeviceCheck = (subject, context) =>
  optionError(subject, context) ?? diskError(subject, context) ?? attachmentError(subject.device, context);

function diskError({ name, device, diskPaths }: Subject, context: DeviceContext): string | undefined {
  const isRoot = device.path === '/';
  const source = device.source ?? '';
  const isCeph = source.startsWith('ceph:') || source.startsWith('cephfs:');
  const isLocal = source !== '' && source !== 'cloud-init:config' && source !== 'agent:config' && !isCeph;
  if (context.instanceType === 'container' && device['io.bus']) return 'IO bus configuration cannot be applied to containers';
  if (context.instanceType === 'container' && device['io.cache']) return 'IO cache configuration cannot be applied to containers';
  if (context.instanceType === 'container' && device['io.threads']) return 'IO threads configuration cannot be applied to containers';
  if (device.required && device.optional) return 'Cannot use both "required" and deprecated "optional" properties at the same time';
  if (source === '' && !isRoot) return 'Disk entry is missing the required "source" or "path" property';
  // The start refuses one that passes here.
  const isOld = context.isArriving === true || isSame(device, context.existing?.[name]);
  if (context.instanceType === 'container' && device.pool && !device.path && !isOld) {
    return 'Custom filesystem volumes require a path to be defined';
  }
  if (isRoot && source !== '') return 'Root disk entry may not have a "source" property set';
  if (isRoot && !device.pool) return 'Root disk entry must have a "pool" property set';
  if (device.size && !isRoot) return 'Only the root disk may have a size quota';
  if (device['size.state'] && !isRoot) return 'Only the root disk may have a migration size quota';
  if (device.recursive && (isRoot || context.isDirectory?.(source) === false)) {
    return 'The recursive option is only supported for additional bind-mounted paths';
  }
  if (isTrue(device.recursive) && isTrue(device.readonly)) {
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
  if (isAbsolute) return 'Storage volumes cannot be specified as absolute paths';
  const hasInitial = Object.keys(device).some((option) => option.startsWith('initial.'));
  return hasInitial && !isRootDisk(device) ? 'Non-root disk device cannot contain initial.* configuration' : undefined;
}

function attachmentError(disk: Readonly<ConfigMap>, { instanceType }: DeviceContext): string | undefined {
  if (disk.path === '/' && isFalse(disk.attached)) return 'The root disk cannot be detached';
  if (!disk.wwn) return undefined;
  if (instanceType === 'container') return 'WWN cannot be applied to containers';
  const isFolder = Boolean(disk.path) && disk.path !== '/';
  return isFolder || (disk['io.bus'] || 'virtio-scsi') !== 'virtio-scsi' ? 'WWN can only be set on virtio-scsi disks' : undefined;
}
