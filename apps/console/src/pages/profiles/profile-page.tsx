import type { ReactNode } from 'react';
import type { Profile } from '@incus/api/projects/profile.js';
import { path } from '@incus/client/calls.js';
import { useNavigate, usePathParameters } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useMay, useProjectUrl, useSession } from '../../api/session.js';
import { DevicesCard } from '../../editor/devices.js';
import { ObjectEditor } from '../../editor/object-editor.js';
import { incus, projectFlag } from '../../text/commands.js';
import { countOf } from '../../text/format.js';
import { ConfirmDialog, RenameDialog } from '../../ui/dialog.js';
import { Page } from '../../ui/page.js';
import { Badge } from '../../ui/values.js';
import { Inherited } from '../objects/inherited.js';
import { ObjectMenu } from '../objects/object-menu.js';
import { ObjectPage, Sections } from '../objects/object-page.js';
import { InUse, UsedBy } from '../objects/used-by.js';

const PARENT = { title: 'Profiles', to: '/profiles' };

export function ProfilePage(): ReactNode {
  const { name, tab } = usePathParameters('name', 'tab');
  const url = useProjectUrl()(path`/1.0/profiles/${name}`);
  return (
    <ObjectPage title={name} parent={PARENT} query={useApi<Profile>(url)}>
      {(profile) => <Shown profile={profile} url={url} tab={tab} />}
    </ObjectPage>
  );
}

function Shown({ profile, url, tab }: { readonly profile: Profile; readonly url: string; readonly tab: string }): ReactNode {
  const { name, config, devices, used_by: users } = profile;
  const { project } = useSession();
  const navigate = useNavigate();
  const canEdit = useMay(`profile/${name}`)('profile', 'can_edit');
  const words = (verb: string, newName?: string) => ['profile', verb, name, newName, projectFlag(project)];
  const rename = (
    <RenameDialog
      name={name}
      command={(newName) => incus(words('rename', newName))}
      onRename={async (newName) => {
        await request('POST', url, { name: newName });
        navigate(path`/profiles/${newName}`);
      }}
    />
  );
  const remove =
    users.length > 0 ? (
      <InUse name={name} urls={users}>
        To delete the profile, first remove it from these:
      </InUse>
    ) : (
      <ConfirmDialog
        title={`Delete ${name}`}
        submitLabel="Delete"
        loses={[
          `the profile ${name} with its ${countOf(Object.keys(config).length, 'key')} and ${countOf(Object.keys(devices).length, 'device')}`,
        ]}
        command={incus(words('delete'))}
        onSubmit={async () => {
          await request('DELETE', url);
          navigate(PARENT.to);
        }}
      />
    );
  const editor = (
    <ObjectEditor
      url={url}
      name={name}
      writable={['description', 'config', 'devices']}
      keys={{ entity: 'instance' }}
      featured={['limits.cpu', 'limits.memory', 'boot.autostart']}
      command={words}
      isReadOnly={!canEdit}
    />
  );
  const isRemovable = canEdit && name !== 'default';
  return (
    <Page
      title={name}
      parent={PARENT}
      description={profile.description}
      badges={users.length > 0 && <Badge tone="info">Applies to {countOf(users.length, 'instance')}</Badge>}
      manual="instances/projects-and-profiles#profiles"
      actions={<ObjectMenu rename={isRemovable && rename} remove={isRemovable && remove} />}
    >
      <Inherited feature="profiles" />
      <Sections
        base={path`/profiles/${name}`}
        current={tab}
        tabs={[
          { id: '', title: 'Configuration', content: editor },
          {
            id: 'devices',
            title: 'Devices',
            content: (
              <DevicesCard
                owner={{ url, devices, command: (verb) => ['profile', 'device', verb, projectFlag(project), name] }}
                isReadOnly={!canEdit}
              />
            ),
          },
          {
            id: 'used-by',
            title: 'Used by',
            content: (
              <UsedBy urls={users} none="No instance uses this profile">
                Tick it when you create an instance, or in an instance's configuration.
              </UsedBy>
            ),
          },
        ]}
      />
    </Page>
  );
}
