import type { ConfigMap } from '@incus/api/values/config-map.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { setKeys } from '../../api/config-changes.js';
import { request, upload } from '../../api/requests.js';
import { flag, incus, projectFlag, withoutEmpty } from '../../text/commands.js';
import { isoNameOf, messageOf } from '../../text/format.js';
import type { TaskContext } from '../../tray/tasks.js';
import { commandsOf, type DeviceOwner, devicesOf, isVm, own, saveDevices } from './device-owner.js';
import { isSame } from '../merge.js';

/** What happens to the volume of a disk before the disk is saved. */
export type VolumeChange =
  | { readonly action: 'create'; readonly size: string }
  | { readonly action: 'upload'; readonly file: File | undefined }
  | { readonly action: 'resize'; readonly size: string };

export interface DeviceDraft {
  readonly name: string;
  readonly device: ConfigMap;
  readonly volume?: VolumeChange | undefined;
}

/** What the fields of each kind of device get. */
export interface DeviceFieldsProps {
  readonly owner: DeviceOwner;
  readonly draft: DeviceDraft;
  readonly isNew: boolean;
  readonly onChange: (change: Partial<DeviceDraft>) => void;
}

/** With the name of its new volume. */
export function deviceOf({ instance }: DeviceOwner, { name, device, volume }: DeviceDraft): ConfigMap {
  if (volume?.action === 'create') return { source: `${instance?.name ?? ''}-${name.trim()}`, ...device };
  return volume?.action === 'upload' && volume.file ? { ...device, source: isoNameOf(volume.file.name) } : device;
}

const contentOf = (owner: DeviceOwner): string => (isVm(owner) ? 'block' : 'filesystem');

/** A disk that only grows needs no change, and one from a profile no copy. */
const changesOf = (owner: DeviceOwner, draft: DeviceDraft): Record<string, ConfigMap> =>
  isSame(own(devicesOf(owner), draft.name), deviceOf(owner, draft)) ? {} : { [draft.name.trim()]: deviceOf(owner, draft) };

export function draftCommands(owner: DeviceOwner, draft: DeviceDraft): string[] {
  const { pool = '', source = 'NAME' } = deviceOf(owner, draft);
  const { volume } = draft;
  const ofVolume = (...words: (string | undefined)[]): string =>
    incus('storage', 'volume', words, flag('target', owner.instance?.member), projectFlag(owner.instance?.project ?? 'default'));
  const first =
    volume?.action === 'upload'
      ? ofVolume('import', pool, volume.file?.name ?? 'FILE', source, '--type=iso')
      : volume?.action === 'create'
        ? ofVolume('create', pool, source, `--type=${contentOf(owner)}`, volume.size ? `size=${volume.size}` : undefined)
        : volume && ofVolume('set', pool, source, `size=${volume.size}`);
  return [...(first ? [first] : []), ...commandsOf(owner, changesOf(owner, draft))];
}

/** An empty volume is deleted again if its disk is refused. An uploaded one stays, so that it need not be sent twice. */
export async function saveDraft(owner: DeviceOwner, draft: DeviceDraft, task: Partial<TaskContext> = {}): Promise<void> {
  const { pool = '', source = '' } = deviceOf(owner, draft);
  const { volume } = draft;
  const urlOf = (rest: string): string =>
    appendQuery(`${path`/1.0/storage-pools/${pool}/volumes/custom`}${rest}`, {
      project: owner.instance?.project,
      target: owner.instance?.member,
    });
  const url = urlOf(path`/${source}`);
  if (volume?.action === 'resize') await setKeys(url, { size: volume.size });
  if (volume?.action === 'create')
    await request('POST', urlOf(''), { name: source, content_type: contentOf(owner), config: withoutEmpty({ size: volume.size }) });
  if (volume?.action === 'upload' && volume.file) {
    const headers = { 'x-incus-name': source, 'x-incus-type': 'iso' };
    await upload(urlOf(''), volume.file, { headers, onProgress: task.progress, signal: task.signal });
  }
  try {
    const changes = changesOf(owner, draft);
    if (Object.keys(changes).length > 0) await saveDevices(owner, changes);
  } catch (error) {
    const leaving = (rest: string): Error => new Error(`${messageOf(error)}\nThe volume ${source} ${rest}`, { cause: error });
    if (volume?.action === 'upload') throw leaving('is uploaded, and can be chosen now');
    if (volume?.action === 'resize') throw leaving('has its new size');
    if (volume?.action === 'create')
      await request('DELETE', url).catch((failure: unknown) => Promise.reject(leaving(`could not be deleted: ${messageOf(failure)}`)));
    throw error;
  }
}
