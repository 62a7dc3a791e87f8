import type { ReactNode } from 'react';
import type { StorageVolume, StorageVolumeState } from '@incus/api/storage/storage-volume.js';
import { path } from '@incus/client/calls.js';
import { useNavigate, usePathParameters, useSearchParameter } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { type May, useMay, useProjectUrl, useSession } from '../../api/session.js';
import { ObjectEditor } from '../../editor/object-editor.js';
import { formatBytes } from '../../text/format.js';
import { RenameDialog } from '../../ui/dialog.js';
import { Link } from '../../ui/link.js';
import { Loaded, Problem } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import { PlanDialog } from '../../ui/plan-dialog.js';
import { Badge, Facts, Meter, Time } from '../../ui/values.js';
import { OwnerBackups } from '../backups/owner-backups.js';
import { Inherited } from '../objects/inherited.js';
import { ObjectMenu } from '../objects/object-menu.js';
import { ObjectPage, Sections } from '../objects/object-page.js';
import { InUse } from '../objects/used-by.js';
import { MoveVolume } from './move-volume.js';
import {
  contentName,
  memberOf,
  placeFlags,
  type Pool,
  sizeBytes,
  volumeCommand,
  type VolumeName,
  volumePage,
  volumePlan,
  volumeUrl,
} from './storage.js';
import { Attachments } from './volume-attachments.js';
import { VolumeSnapshots } from './volume-snapshots.js';

interface VolumeProps {
  readonly at: VolumeName;
  readonly volume: StorageVolume;
}

const parentOf = (pool: string) => ({ title: pool, to: path`/storage/${pool}` });

/** `?target=MEMBER` is needed only if several members have a volume of this name. */
export function VolumePage(): ReactNode {
  const { pool, volume: name, tab } = usePathParameters('pool', 'volume', 'tab');
  const [target] = useSearchParameter('target');
  const asked = { project: useSession().project, pool, name, target: target || undefined };
  return (
    <ObjectPage title={name} parent={parentOf(pool)} query={useApi<StorageVolume>(volumeUrl(asked))}>
      {(volume) => <Shown at={{ ...asked, target: memberOf(volume) }} volume={volume} tab={tab} />}
    </ObjectPage>
  );
}

function Shown({ at, volume, tab }: VolumeProps & { readonly tab: string }): ReactNode {
  const navigate = useNavigate();
  const may = useMay(`storage_volume/${at.pool}/custom/${at.name}`);
  const canEdit = may('storage_volume', 'can_edit');
  const rename = (
    <RenameDialog
      name={at.name}
      command={(name) => volumeCommand('rename', at, name)}
      onRename={async (name) => {
        await request('POST', volumeUrl(at), { name });
        navigate(volumePage({ ...at, name }));
      }}
    />
  );
  return (
    <Page
      title={at.name}
      parent={parentOf(at.pool)}
      description={volume.description}
      badges={<Badge>{contentName(volume.content_type)}</Badge>}
      manual="storage/storage#volumes"
      actions={
        <ObjectMenu
          move={canEdit && <MoveVolume at={at} />}
          rename={canEdit && rename}
          remove={canEdit && <DeleteVolume at={at} volume={volume} />}
        />
      }
    >
      <Inherited feature="storage.volumes" />
      <Sections
        base={volumePage(at)}
        current={tab}
        tabs={[
          { id: '', title: 'Overview', content: <Overview at={at} volume={volume} /> },
          { id: 'configuration', title: 'Configuration', content: <Configuration at={at} isReadOnly={!canEdit} /> },
          {
            id: 'snapshots',
            title: 'Snapshots',
            isHidden: volume.content_type === 'iso',
            content: <VolumeSnapshots at={at} volume={volume} may={may} />,
          },
          { id: 'backups', title: 'Backups', content: <Backups at={at} volume={volume} may={may} /> },
        ]}
      />
    </Page>
  );
}

function Overview({ at, volume }: VolumeProps): ReactNode {
  const state = useApi<StorageVolumeState>(volumeUrl(at, '/state'), { refresh: 'actions', everyMs: 15_000 });
  const [used, size] = [state.data?.usage?.used, sizeBytes(volume)];
  const hasMeter = used !== undefined && size > 0 && volume.content_type !== 'iso';
  return (
    <div className="with-aside">
      <Attachments at={at} volume={volume} />
      <Card title="Details">
        {hasMeter && <Meter label="Space" used={used} total={size} format={formatBytes} />}
        <Facts
          facts={{
            Size: !hasMeter && (size > 0 ? formatBytes(size) : 'No limit'),
            Used: size === 0 && used !== undefined && formatBytes(used),
            Pool: <Link to={path`/storage/${at.pool}`}>{at.pool}</Link>,
            Member: at.target && <Link to={path`/cluster/${at.target}`}>{at.target}</Link>,
            Created: <Time value={volume.created_at} never="Unknown" />,
          }}
        />
        <Problem error={state.error} />
      </Card>
    </div>
  );
}

function Backups({ at, volume: { config }, may }: VolumeProps & { readonly may: May }): ReactNode {
  const rights = { canEdit: may('storage_volume', 'can_edit'), canManageBackups: may('storage_volume', 'can_manage_backups') };
  const setCommand = (keys: readonly string[]): string => volumeCommand('set', at, keys);
  return <OwnerBackups owner={{ ...at, ...rights, type: 'custom', url: volumeUrl(at), config, setCommand }} />;
}

function Configuration({ at, isReadOnly }: { readonly at: VolumeName; readonly isReadOnly: boolean }): ReactNode {
  return (
    <Loaded query={useApi<Pool>(useProjectUrl()(path`/1.0/storage-pools/${at.pool}`))}>
      {({ driver }) => (
        <ObjectEditor
          url={volumeUrl(at)}
          name={at.name}
          writable={['description', 'config']}
          keys={{ pool: at.pool, entity: `storage_volume_${driver}` }}
          featured={['size', 'snapshots.schedule', 'snapshots.expiry']}
          command={(verb) => ['storage', 'volume', verb, at.pool, at.name, placeFlags(at)]}
          isReadOnly={isReadOnly}
        />
      )}
    </Loaded>
  );
}

function DeleteVolume({ at, volume }: VolumeProps): ReactNode {
  const navigate = useNavigate();
  if (volume.used_by.length > 0)
    return (
      <InUse name={at.name} urls={volume.used_by}>
        To delete the volume, first detach it.
      </InUse>
    );
  return (
    <PlanDialog
      title={`Delete ${at.name}${at.target === undefined ? '' : ` on ${at.target}`}`}
      submitLabel="Delete"
      isDanger
      typed={at.name}
      plans={[volumePlan(at, { action: 'delete' })]}
      command={volumeCommand('delete', at)}
      onSubmit={async () => {
        await request('DELETE', volumeUrl(at));
        navigate(parentOf(at.pool).to);
      }}
    />
  );
}
