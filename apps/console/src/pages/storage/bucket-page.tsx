import { Pencil } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { StorageBucketFull } from '@incus/api/storage/storage-bucket.js';
import { path } from '@incus/client/calls.js';
import { setKeys } from '../../api/config-changes.js';
import { useNavigate, usePathParameters, useSearchParameter } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useMay, useSession } from '../../api/session.js';
import { countOf, formatBytes } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, FormDialog, openDialog } from '../../ui/dialog.js';
import { Link } from '../../ui/link.js';
import { Card, Page } from '../../ui/page.js';
import { SizeField } from '../../ui/pickers.js';
import { Badge, Facts } from '../../ui/values.js';
import { ObjectMenu } from '../objects/object-menu.js';
import { ObjectPage } from '../objects/object-page.js';
import { bucketCommand, type BucketName, bucketUrl } from './bucket.js';
import { BucketEndpoint } from './bucket-endpoint.js';
import { BucketKeys } from './bucket-keys.js';
import { memberOf, sizeBytes } from './storage.js';

interface BucketProps {
  readonly at: BucketName;
  readonly bucket: StorageBucketFull;
}

const parentOf = (pool: string) => ({ title: pool, to: path`/storage/${pool}/buckets` });

/** `?target=MEMBER` is needed only if several members have a bucket of this name. */
export function BucketPage(): ReactNode {
  const { pool, bucket: name } = usePathParameters('pool', 'bucket');
  const [target] = useSearchParameter('target');
  const asked = { project: useSession().project, pool, name, target: target || undefined };
  return (
    <ObjectPage title={name} parent={parentOf(pool)} query={useApi<StorageBucketFull>(bucketUrl(asked, '', { recursion: 1 }))}>
      {(bucket) => <Shown at={{ ...asked, target: memberOf(bucket) }} bucket={bucket} />}
    </ObjectPage>
  );
}

function Shown({ at, bucket }: BucketProps): ReactNode {
  const canEdit = useMay(`storage_bucket/${at.pool}/${at.name}`)('storage_bucket', 'can_edit');
  const resize = canEdit && (
    <Button isSmall icon={Pencil} onClick={() => openDialog(<Resize at={at} bucket={bucket} />)}>
      Resize
    </Button>
  );
  return (
    <Page
      title={at.name}
      parent={parentOf(at.pool)}
      description={bucket.description}
      badges={<Badge>Bucket</Badge>}
      manual="storage/buckets"
      actions={<ObjectMenu remove={canEdit && <DeleteBucket at={at} bucket={bucket} />} />}
    >
      <div className="with-aside">
        <div className="stack">
          <BucketEndpoint bucket={bucket} member={at.target} />
          <BucketKeys at={at} keys={bucket.keys} canEdit={canEdit} />
        </div>
        <Card title="Details" actions={resize}>
          <Facts
            facts={{
              Size: sizeBytes(bucket) > 0 ? formatBytes(sizeBytes(bucket)) : 'No limit',
              Pool: <Link to={path`/storage/${at.pool}`}>{at.pool}</Link>,
              Member: at.target && <Link to={path`/cluster/${at.target}`}>{at.target}</Link>,
            }}
          />
        </Card>
      </div>
    </Page>
  );
}

function Resize({ at, bucket }: BucketProps): ReactNode {
  const before = bucket.config['size'] ?? '';
  const [size, setSize] = useState(before);
  return (
    <FormDialog
      title={`Resize ${at.name}`}
      submitLabel="Resize"
      isIncomplete={size === before}
      command={bucketCommand('set', at, `size=${size}`)}
      onSubmit={() => setKeys(bucketUrl(at), { size })}
    >
      <SizeField label="Size" hint="Writes beyond it fail." placeholder="No limit" value={size} onChange={setSize} autoFocus />
    </FormDialog>
  );
}

function DeleteBucket({ at, bucket: { keys, backups } }: BucketProps): ReactNode {
  const navigate = useNavigate();
  return (
    <ConfirmDialog
      title={`Delete ${at.name}`}
      submitLabel="Delete"
      typed={at.name}
      loses={[
        `the bucket ${at.name} with all its objects`,
        keys.length > 0 && `its ${countOf(keys.length, 'key')}`,
        backups.length > 0 && `its ${countOf(backups.length, 'export')} on the server`,
      ]}
      command={bucketCommand('delete', at)}
      onSubmit={async () => {
        await request('DELETE', bucketUrl(at));
        navigate(parentOf(at.pool).to);
      }}
    >
      <p className="muted">Backups in repositories stay.</p>
    </ConfirmDialog>
  );
}
