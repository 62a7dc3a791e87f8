import type { Operation } from '@incus/api/server/operation.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { type Progress, request, upload } from '../../../api/requests.js';
import { entityOf } from '../../../text/entities.js';
import { checkDraft, type Draft, isoNameOf, poolOf, requestOf } from './draft.js';

interface Creation {
  readonly draft: Draft;
  readonly inherited: DevicesMap;
  readonly project: string;
  /** An uploaded ISO is on one member, so its VM needs to be there too. */
  readonly target: string;
  /** Called after an upload, so that a second attempt does not upload again. */
  readonly onChange: (change: Partial<Draft>) => void;
  readonly onProgress: Progress;
}

/** Uploads the file if there is one, and creates the instance without starting it. @returns Its name. */
export async function createInstance(creation: Creation): Promise<string> {
  const { draft, inherited, project, target, onChange, onProgress } = creation;
  checkDraft(draft);
  const uploaded = draft.file instanceof File ? { file: undefined, ...(await uploadFile(draft.file, creation)) } : {};
  onChange(uploaded);
  const url = appendQuery('/1.0/instances', { project, target: target || undefined });
  const { resources } = await request<Operation>('POST', url, requestOf({ ...draft, ...uploaded }, inherited), { onProgress });
  return draft.name.trim() || entityOf(resources?.['instances']?.[0] ?? '').name;
}

async function uploadFile(file: File, { draft, inherited, project, target, onProgress }: Creation): Promise<Partial<Draft>> {
  const name = isoNameOf(file.name);
  if (draft.origin === 'iso') {
    const pool = poolOf(draft, inherited);
    if (pool === '') throw new Error('Choose a storage pool for the ISO');
    const url = appendQuery(path`/1.0/storage-pools/${pool}/volumes/custom`, { project, target: target || undefined });
    await upload(url, file, { headers: { 'x-incus-name': name, 'x-incus-type': 'iso' }, onProgress });
    return { iso: { pool, name, location: target } };
  }
  // Headers take no letters beyond Latin-1. The server needs the name only for its extension.
  const headers = { 'x-incus-filename': file.name.replace(/[^\x20-\x7e]/g, '_') };
  const fingerprint = String(
    (await upload(appendQuery('/1.0/images', { project }), file, { headers, onProgress })).metadata?.['fingerprint'],
  );
  const image = { reference: fingerprint.slice(0, 12), source: { fingerprint }, title: file.name, detail: 'Uploaded', size: file.size };
  return { origin: 'vm', image: { ...image, type: 'virtual-machine', isLocal: true, hasCloudInit: true } };
}
