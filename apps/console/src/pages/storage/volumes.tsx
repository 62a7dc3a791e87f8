import { Database, Plus, Upload } from 'lucide-react';
import type { ReactNode } from 'react';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { useApi } from '../../api/queries.js';
import { useMay, useSession } from '../../api/session.js';
import { formatBytes } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { None } from '../../ui/values.js';
import { Inherited } from '../objects/inherited.js';
import { Named, ObjectList } from '../objects/object-list.js';
import { USED_BY_COLUMN } from '../objects/used-by.js';
import { CreateVolume, type PoolProps, UploadVolume } from './create-volume.js';
import { contentName, memberOf, sizeBytes, volumePage, volumesUrl } from './storage.js';

/** The custom volumes that the current project has in a pool. */
export function Volumes({ pool, can }: PoolProps): ReactNode {
  const { project } = useSession();
  const place = { project, pool: pool.name, target: undefined };
  const query = useApi<StorageVolume[]>(volumesUrl(place, '', { recursion: 1 }));
  const actions = useMay()('project', 'can_create_storage_volumes') && (
    <>
      {can.instances && (
        <Button isSmall icon={Upload} onClick={() => openDialog(<UploadVolume pool={pool} can={can} />)}>
          Upload
        </Button>
      )}
      <Button isSmall icon={Plus} onClick={() => openDialog(<CreateVolume pool={pool} can={can} />)}>
        Create volume
      </Button>
    </>
  );
  return (
    <>
      <Inherited feature="storage.volumes" />
      <Loaded query={query}>
        {(withSnapshots) => (
          <ObjectList
            label="Custom volumes"
            actions={actions}
            rows={withSnapshots.filter(({ name }) => !name.includes('/'))}
            rowKey={({ name, location }) => `${location}/${name}`}
            textOf={(volume) => `${volume.name} ${volume.description} ${contentName(volume.content_type)} ${memberOf(volume) ?? ''}`}
            empty={
              <Empty icon={Database} title="No custom volumes">
                A custom volume holds data that outlives its instance, an extra disk for a VM, or an ISO.
              </Empty>
            }
            columns={[
              {
                title: 'Name',
                sortBy: ({ name }) => name,
                cell: (volume) => (
                  <Named
                    to={volumePage({ ...place, name: volume.name, target: memberOf(volume) })}
                    name={volume.name}
                    description={volume.description}
                  />
                ),
              },
              { title: 'Type', sortBy: ({ content_type }) => content_type, cell: ({ content_type }) => contentName(content_type) },
              withSnapshots.some(memberOf) && { title: 'Member', sortBy: ({ location }) => location, cell: memberOf },
              USED_BY_COLUMN,
              {
                title: 'Size',
                isNumber: true,
                sortBy: sizeBytes,
                cell: (volume) => (sizeBytes(volume) > 0 ? formatBytes(sizeBytes(volume)) : <None />),
              },
            ]}
          />
        )}
      </Loaded>
    </>
  );
}
