import { ArrowRightLeft } from 'lucide-react';
import type { ReactNode } from 'react';
import { MEMBER_POOL_KEYS } from '@incus/api/storage/storage-pool.js';
import { path } from '@incus/client/calls.js';
import { useDrivers, usePoolAbilities } from '../../api/drivers.js';
import { useNavigate, usePathParameters } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useMay, useProjectUrl, useSession } from '../../api/session.js';
import { incus } from '../../text/commands.js';
import { entityOf } from '../../text/entities.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, openDialog } from '../../ui/dialog.js';
import { Loaded, Notice } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import { Badge, Status } from '../../ui/values.js';
import { ClusteredEditor } from '../objects/member-keys.js';
import { ObjectMenu } from '../objects/object-menu.js';
import { ObjectPage, Sections } from '../objects/object-page.js';
import { InUse, UsedBy } from '../objects/used-by.js';
import { Buckets } from './buckets.js';
import type { PoolProps } from './create-volume.js';
import { PoolUsage } from './pool-usage.js';
import type { Pool } from './storage.js';
import { Volumes } from './volumes.js';
import { EmptyPool } from './empty-pool.js';

const PARENT = { title: 'Storage', to: '/storage' };

export function PoolPage(): ReactNode {
  const { pool: name, tab } = usePathParameters('pool', 'tab');
  const url = useProjectUrl()(path`/1.0/storage-pools/${name}`);
  const canEdit = useMay(`storage_pool/${name}`)('storage_pool', 'can_edit');
  const isAdministrator = useMay()('server', 'can_edit');
  const abilities = usePoolAbilities(name);
  return (
    <ObjectPage title={name} parent={PARENT} query={useApi<Pool>(url)}>
      {(pool) => (
        <Page
          title={name}
          parent={PARENT}
          description={pool.description}
          manual="storage/storage#pools"
          badges={
            <>
              <Badge>{pool.driver}</Badge>
              {abilities.data?.shared && <Badge tone="info">shared</Badge>}
              <Status status={pool.status} />
            </>
          }
          actions={
            <>
              {isAdministrator && (
                <Button icon={ArrowRightLeft} onClick={() => openDialog(<EmptyPool name={name} />)}>
                  Empty
                </Button>
              )}
              <ObjectMenu remove={canEdit && <DeletePool pool={pool} url={url} />} />
            </>
          }
        >
          <Loaded query={abilities}>
            {(can) => (
              <Sections
                base={path`/storage/${name}`}
                current={tab}
                tabs={[
                  { id: '', title: 'Overview', content: <Overview pool={pool} can={can} /> },
                  { id: 'buckets', title: 'Buckets', isHidden: can.buckets === 'none', content: <Buckets pool={pool} can={can} /> },
                  {
                    id: 'configuration',
                    title: 'Configuration',
                    isHidden: pool.config === null,
                    content: (
                      <ClusteredEditor
                        url={url}
                        name={name}
                        entity={`storage_${pool.driver}`}
                        memberKeys={MEMBER_POOL_KEYS}
                        featured={['volume.size', 'volume.snapshots.schedule', 'volume.snapshots.expiry']}
                        command={(verb) => ['storage', verb, name]}
                        isReadOnly={!canEdit}
                      />
                    ),
                  },
                  {
                    id: 'used-by',
                    title: 'Used by',
                    content: (
                      <UsedBy urls={pool.used_by} none="Nothing uses this pool">
                        Choose it when you create an instance, or for the root disk of a profile.
                      </UsedBy>
                    ),
                  },
                ]}
              />
            )}
          </Loaded>
        </Page>
      )}
    </ObjectPage>
  );
}

function Overview({ pool, can }: PoolProps): ReactNode {
  if (pool.status === 'Pending' || pool.status === 'Errored')
    return (
      <Notice tone="warning">
        This pool is not complete on all members. Delete it, or finish it with{' '}
        <code>{incus('storage', 'create', pool.name, pool.driver)}</code>.
      </Notice>
    );
  if (!can.volumes) return <Buckets pool={pool} can={can} />;
  return (
    <>
      <Card title="Usage">
        <PoolUsage pool={pool} />
      </Card>
      <Volumes pool={pool} can={can} />
    </>
  );
}

function DeletePool({ pool: { name, driver, used_by }, url }: { readonly pool: Pool; readonly url: string }): ReactNode {
  const { server_clustered: isClustered } = useSession().server.environment;
  const navigate = useNavigate();
  const deletion = useDrivers().data?.storage.find((one) => one.name === driver)?.deletion;
  // Unpacked images are only a cache.
  const users = used_by.filter((user) => entityOf(user).kind !== 'image');
  if (users.length > 0)
    return (
      <InUse name={name} urls={users}>
        To delete the pool, first choose Empty, which moves all of this to a different pool.
      </InUse>
    );
  return (
    <ConfirmDialog
      title={`Delete ${name}`}
      submitLabel="Delete"
      typed={name}
      loses={[
        `the pool ${name} and its configuration${isClustered ? ', on all members' : ''}`,
        used_by.length > 0 && `its unpacked copies of images. The images stay`,
      ]}
      command={incus('storage', 'delete', name)}
      onSubmit={async () => {
        await request('DELETE', url);
        navigate('/storage');
      }}
    >
      <p>{deletion}</p>
    </ConfirmDialog>
  );
}
