import type { Operation } from '@incus/api/server/operation.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { request, upload } from '../../../api/requests.js';
import { isoNameOf } from '../../../text/format.js';
import { entityOf } from '../../../text/entities.js';
import type { TaskContext } from '../../../tray/tasks.js';
import { checkDraft, type Draft, type Iso, poolOf, requestOf } from './draft.js';

interface Creation {
  readonly draft: Draft;
  readonly inherited: DevicesMap;
  readonly project: string;
  /** An uploaded ISO is on one member, so its VM needs to be there too. */
  readonly target: string;
  /** Called after an upload, so that a second attempt does not upload again. */
  readonly onChange: (change: Partial<Draft>) => void;
  readonly task: TaskContext;
}

/** Uploads its files, and creates the instance without starting it. @returns Its name. */
export async function createInstance(creation: Creation): Promise<string> {
  const { inherited, project, target, onChange, task } = creation;
  let { draft } = creation;
  checkDraft(draft);
  const keep = (change: Partial<Draft>): void => {
    draft = { ...draft, ...change };
    onChange(change);
  };
  const { origin, file, driversFile } = draft;
  if (file instanceof File)
    keep({ file: undefined, ...(origin === 'iso' ? { iso: await uploadIso(file, creation) } : await uploadDisk(file, creation)) });
  if (driversFile instanceof File) keep({ driversFile: undefined, drivers: await uploadIso(driversFile, creation) });
  const url = appendQuery('/1.0/instances', { project, target: target || undefined });
  const { resources } = await request<Operation>('POST', url, requestOf(draft, inherited), {
    onProgress: task.progress,
    signal: task.signal,
  });
  return draft.name.trim() || entityOf(resources?.['instances']?.[0] ?? '').name;
}

async function uploadIso(file: File, { draft, inherited, project, target, task }: Creation): Promise<Iso> {
  const [name, pool] = [isoNameOf(file.name), poolOf(draft, inherited)];
  if (pool === '') throw new Error('Choose a storage pool for the ISO');
  const url = appendQuery(path`/1.0/storage-pools/${pool}/volumes/custom`, { project, target: target || undefined });
  await upload(url, file, { headers: { 'x-incus-name': name, 'x-incus-type': 'iso' }, onProgress: task.progress, signal: task.signal });
  return { pool, name, location: target };
}

async function uploadDisk(file: File, { project, task }: Creation): Promise<Partial<Draft>> {
  // Headers take no letters beyond Latin-1. The server needs the name only for its extension.
  const headers = { 'x-incus-filename': file.name.replace(/[^\x20-\x7e]/g, '_') };
  const { metadata } = await upload(appendQuery('/1.0/images', { project }), file, {
    headers,
    onProgress: task.progress,
    signal: task.signal,
  });
  const fingerprint = String(metadata?.['fingerprint']);
  const image = { reference: fingerprint.slice(0, 12), source: { fingerprint }, title: file.name, detail: 'Uploaded', size: file.size };
  return { origin: 'vm', image: { ...image, type: 'virtual-machine', isLocal: true, hasCloudInit: true } };
}
