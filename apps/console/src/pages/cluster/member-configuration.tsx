import type { ReactNode } from 'react';
import { appendQuery } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useMay } from '../../api/session.js';
import { ObjectEditor } from '../../editor/object-editor.js';
import { Checkboxes, TextField } from '../../ui/fields.js';
import { Link } from '../../ui/link.js';
import { memberUrl } from './hosts.js';

const WRITABLE = ['description', 'failure_domain', 'roles', 'groups', 'config'];
/** The cluster itself gives out the other roles. */
const CHOSEN_ROLES = ['event-hub', 'ovn-chassis'];

export function MemberConfiguration({ name }: { readonly name: string }): ReactNode {
  const may = useMay();
  const isReadOnly = !may('server', 'can_edit');
  const groups = useApi<{ name: string }[]>(isReadOnly ? undefined : '/1.0/cluster/groups?recursion=1').data ?? [];
  return (
    <>
      <ObjectEditor
        url={memberUrl(name)}
        name={name}
        writable={WRITABLE}
        keys={{ entity: 'cluster' }}
        featured={['scheduler.instance']}
        command={(verb) => ['cluster', verb, name]}
        isReadOnly={isReadOnly}
      >
        {(draft, change) =>
          !isReadOnly && (
            <>
              <TextField
                label="Failure domain"
                hint="Such as a rack. A voter that fails is replaced from its own domain if possible."
                value={draft['failure_domain'] as string}
                onChange={(value) => change({ failure_domain: value })}
              />
              <Checkboxes label="Roles" options={CHOSEN_ROLES} value={draft['roles'] as string[]} onChange={(roles) => change({ roles })} />
              <Checkboxes
                label="Cluster groups"
                options={groups.map((group) => group.name)}
                value={draft['groups'] as string[]}
                onChange={(value) => change({ groups: value })}
              />
            </>
          )
        }
      </ObjectEditor>
      {may('server', 'can_view_sensitive') && (
        <p className="muted">
          Its addresses and other server keys are in the <Link to={appendQuery('/settings', { target: name })}>settings</Link>.
        </p>
      )}
    </>
  );
}
