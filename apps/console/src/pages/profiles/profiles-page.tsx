import { Layers, Plus } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Profile } from '@incus/api/projects/profile.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useMay, useProjectUrl } from '../../api/session.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Page } from '../../ui/page.js';
import { None } from '../../ui/values.js';
import { CreateNamed } from '../objects/create-named.js';
import { Inherited } from '../objects/inherited.js';
import { Named, ObjectList } from '../objects/object-list.js';
import { USED_BY_COLUMN } from '../objects/used-by.js';

const NAMED_MAX = 3;

function Names({ of }: { readonly of: object }): ReactNode {
  const names = Object.keys(of);
  if (names.length === 0) return <None />;
  return (
    <span className="chips">
      {names.slice(0, NAMED_MAX).map((name) => (
        <code key={name}>{name}</code>
      ))}
      {names.length > NAMED_MAX && <span className="hint">and {names.length - NAMED_MAX} more</span>}
    </span>
  );
}

export function ProfilesPage(): ReactNode {
  const profiles = useApi<Profile[]>(useProjectUrl()('/1.0/profiles', { recursion: 1 }));
  const create = useMay()('project', 'can_create_profiles') && (
    <Button
      tone="primary"
      icon={Plus}
      onClick={() => openDialog(<CreateNamed title="Create a profile" collection="profiles" words={['profile']} />)}
    >
      Create profile
    </Button>
  );
  return (
    <Page
      title="Profiles"
      description="Configuration and devices that instances share."
      manual="instances/projects-and-profiles#profiles"
      actions={create}
    >
      <Inherited feature="profiles" />
      <Loaded query={profiles}>
        {(rows) => (
          <ObjectList
            label="Profiles"
            rows={rows}
            rowKey={({ name }) => name}
            textOf={({ name, description, config, devices }) => [name, description, ...Object.keys({ ...config, ...devices })].join(' ')}
            empty={<Empty icon={Layers} title="No profiles that you may view" />}
            columns={[
              {
                title: 'Name',
                sortBy: ({ name }) => name,
                cell: ({ name, description }) => <Named to={path`/profiles/${name}`} name={name} description={description} />,
              },
              { title: 'Keys', isMinor: true, cell: ({ config }) => <Names of={config} /> },
              { title: 'Devices', isMinor: true, cell: ({ devices }) => <Names of={devices} /> },
              { ...USED_BY_COLUMN, isMinor: false },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}
