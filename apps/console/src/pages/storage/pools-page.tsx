import { HardDrive, Plus } from 'lucide-react';
import type { ReactNode } from 'react';
import { path } from '@incus/client/calls.js';
import { usePoolAbilities } from '../../api/drivers.js';
import { useApi } from '../../api/queries.js';
import { useMay, useProjectUrl } from '../../api/session.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Page } from '../../ui/page.js';
import { Badge, Status } from '../../ui/values.js';
import { Named, ObjectList } from '../objects/object-list.js';
import { USED_BY_COLUMN } from '../objects/used-by.js';
import { CreatePool } from './create-pool.js';
import { PoolUsage } from './pool-usage.js';
import type { Pool } from './storage.js';

export function PoolsPage(): ReactNode {
  const pools = useApi<Pool[]>(useProjectUrl()('/1.0/storage-pools', { recursion: 1 }));
  const create = useMay()('server', 'can_create_storage_pools') && (
    <Button tone="primary" icon={Plus} onClick={() => openDialog(<CreatePool />)}>
      Create pool
    </Button>
  );
  return (
    <Page title="Storage" manual="storage/storage" actions={create}>
      <Loaded query={pools}>
        {(rows) => (
          <ObjectList
            label="Storage pools"
            rows={rows}
            rowKey={({ name }) => name}
            textOf={({ name, description, driver }) => `${name} ${description} ${driver}`}
            empty={
              <Empty icon={HardDrive} title="No storage pools yet" action={create}>
                A pool holds the disks of instances, and custom volumes. Every instance needs one.
              </Empty>
            }
            columns={[
              {
                title: 'Name',
                sortBy: ({ name }) => name,
                cell: (pool) => (
                  <Named to={path`/storage/${pool.name}`} name={pool.name} description={pool.description}>
                    <SharedBadge pool={pool.name} />
                  </Named>
                ),
              },
              { title: 'Driver', isMinor: true, sortBy: ({ driver }) => driver, cell: ({ driver }) => driver },
              { title: 'Status', isMinor: true, cell: ({ status }) => <Status status={status} /> },
              USED_BY_COLUMN,
              {
                title: 'Usage',
                width: '30%',
                cell: (pool) => (pool.status === 'Created' ? <PoolUsage pool={pool} isInRow /> : <span className="hint">Not usable</span>),
              },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}

function SharedBadge({ pool }: { readonly pool: string }): ReactNode {
  return usePoolAbilities(pool).data?.shared && <Badge tone="info">shared</Badge>;
}
