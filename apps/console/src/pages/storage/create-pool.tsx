import { type ReactNode, useState } from 'react';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { path } from '@incus/client/calls.js';
import { useNavigate } from '../../api/location.js';
import { ConfigForm } from '../../editor/config-form.js';
import { FormDialog } from '../../ui/dialog.js';
import { TextField } from '../../ui/fields.js';
import { Notice } from '../../ui/notice.js';
import type { MemberDisk } from './disks.js';
import { takesDisk, usePoolForm } from './pool-form.js';

/** @param disk An empty disk to create it on. */
export function CreatePool({ disk }: { readonly disk?: MemberDisk }): ReactNode {
  const navigate = useNavigate();
  const [typed, setName] = useState('');
  const [description, setDescription] = useState('');
  const [more, setMore] = useState<ConfigMap>({});
  const name = typed.trim();
  const form = usePoolForm({
    ...{ name, description, more, disk },
    isOffered: ({ sources }) => disk === undefined || sources.some(takesDisk),
    onSwitch: () => setMore({}),
  });
  // A chosen disk is never wiped, so the driver refuses one that has been filled at the last moment.
  const isShown = (key: string): boolean =>
    !form.keys.includes(key) && !/^(source$|size$|volatile\.)/.test(key) && !(key === 'source.wipe' && form.formatsDisk);
  return (
    <FormDialog
      title="Create a storage pool"
      submitLabel="Create"
      isIncomplete={form.isIncomplete}
      command={form.command}
      onSubmit={async () => {
        await form.create();
        navigate(path`/storage/${name}`);
      }}
    >
      <div className="field-row">
        <TextField label="Name" value={typed} onChange={setName} required autoFocus />
        <TextField label="Description" value={description} onChange={setDescription} />
      </div>
      {form.fields}
      <details>
        <summary className="muted">More options</summary>
        <ConfigForm
          key={`${form.driver} ${form.keys.join()}`}
          source={{ entity: `storage_${form.driver}`, isShown }}
          value={more}
          onChange={setMore}
        />
      </details>
      {isTrue(more['source.wipe']) && <Notice tone="warning">With source.wipe you lose all data that is on the source now.</Notice>}
    </FormDialog>
  );
}
