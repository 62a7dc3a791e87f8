import { type ReactNode, useState } from 'react';
import { EMPTY_POOL_URL, type EmptyPoolPost } from '@incus/api/server/task.js';
import { notify } from '../../api/notifications.js';
import { useApi } from '../../api/queries.js';
import { incus } from '../../text/commands.js';
import { Select } from '../../ui/fields.js';
import { Notice, Problem } from '../../ui/notice.js';
import { TaskDialog } from '../objects/task-dialog.js';
import type { Pool } from './storage.js';

/** `incus storage empty`. */
export function EmptyPool({ name }: { readonly name: string }): ReactNode {
  const pools = useApi<Pool[]>('/1.0/storage-pools?recursion=1');
  const others = pools.data?.map((pool) => pool.name).filter((other) => other !== name);
  const [chosen, setChosen] = useState<string>();
  const target = chosen ?? others?.[0];
  const body: EmptyPoolPost | undefined = target === undefined ? undefined : { pool: name, target_pool: target };
  return (
    <TaskDialog
      title={`Empty ${name}`}
      submitLabel="Move everything"
      command={incus('storage', 'empty', name, target ?? 'POOL')}
      url={EMPTY_POOL_URL}
      body={body}
      onDone={() => notify(`Pool ${name} is empty. You can delete it now.`, 'good')}
    >
      <p>The instances, volumes, buckets and replicas of all projects move to a different pool, and profiles follow.</p>
      <Problem error={pools.error} />
      {others?.length === 0 && <Notice tone="warning">There is no other pool. Create one on the new disk first.</Notice>}
      {target !== undefined && <Select label="Move to pool" options={others ?? []} value={target} onChange={setChosen} />}
    </TaskDialog>
  );
}
