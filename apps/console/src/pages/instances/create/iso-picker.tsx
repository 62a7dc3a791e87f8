import { useQueries } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { path } from '@incus/client/calls.js';
import { client } from '../../../api/client.js';
import { useProjectUrl } from '../../../api/session.js';
import { FileField, Select } from '../../../ui/fields.js';
import { Problem } from '../../../ui/notice.js';
import type { Draft } from './draft.js';

interface IsoPickerProps {
  readonly pools: readonly string[];
  readonly draft: Draft;
  readonly onChange: (change: Partial<Draft>) => void;
}

type Iso = NonNullable<Draft['iso']>;
const labelOf = ({ name, pool, location }: Iso): string => `${name} in ${pool}${location && ` on ${location}`}`;

export function IsoPicker({ pools, draft, onChange }: IsoPickerProps): ReactNode {
  const inProject = useProjectUrl();
  const lists = useQueries({
    queries: pools
      .map((pool) => inProject(path`/1.0/storage-pools/${pool}/volumes/custom`, { recursion: 1 }))
      .map((url) => ({ queryKey: ['api', url], queryFn: () => client.get<StorageVolume[]>(url), meta: { refresh: 'events' } })),
  });
  const isos = pools.flatMap((pool, index) =>
    (lists[index]?.data?.value ?? [])
      .filter(({ content_type }) => content_type === 'iso')
      .map(({ name, location }) => ({ pool, name, location: location === 'none' ? '' : location })),
  );
  const chosen = isos.find(
    ({ pool, name, location }) =>
      pool === draft.iso?.pool && name === draft.iso.name && (location === '' || location === draft.iso.location),
  );
  return (
    <>
      {isos.length > 0 && (
        <Select
          label="ISO"
          value={chosen ? labelOf(chosen) : ''}
          options={[{ value: '', label: 'Upload a new one' }, ...isos.map(labelOf)]}
          onChange={(label) => onChange({ iso: isos.find((iso) => labelOf(iso) === label), file: undefined })}
        />
      )}
      {draft.iso === undefined && (
        <FileField
          label="ISO file"
          accept=".iso"
          required
          hint="It stays in the storage pool as a volume. The VM boots from it, and you install on its screen."
          onChange={(file) => onChange({ file })}
        />
      )}
      <Problem error={lists.find(({ error }) => error)?.error} />
    </>
  );
}
