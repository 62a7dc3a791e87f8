import { Pencil } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { appendQuery } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { update } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { ConfigForm } from '../../editor/config-form.js';
import { isSame } from '../../editor/merge.js';
import { ObjectEditor, type ObjectEditorProps } from '../../editor/object-editor.js';
import { assignments, flag, incus } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { FormDialog, openDialog } from '../../ui/dialog.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Status } from '../../ui/values.js';
import { useServers } from './member-fields.js';
import { keysWhere } from './member-values.js';

interface ClusteredEditorProps extends Pick<ObjectEditorProps, 'url' | 'name' | 'featured' | 'command' | 'isReadOnly'> {
  readonly entity: string;
  readonly memberKeys: ReadonlySet<string>;
}

/** A pool or network as one member has it. */
interface Part {
  readonly config: ConfigMap;
  readonly description: string;
  readonly status: string;
}

/** Edits a pool or network. In a cluster, the member-specific keys have a card of their own. */
export function ClusteredEditor(props: ClusteredEditorProps): ReactNode {
  const { entity, memberKeys, ...editor } = props;
  const { server_clustered: isClustered } = useSession().server.environment;
  const members = useServers();
  const isShown = (key: string): boolean => !isClustered || !memberKeys.has(key);
  return (
    <>
      <ObjectEditor {...editor} writable={['description', 'config']} keys={{ entity, isShown }} />
      {isClustered && (
        <Card title="On each member" isFlush>
          <Table
            label="Keys of each member"
            rows={members}
            rowKey={({ server_name }) => server_name}
            empty={null}
            columns={[
              { title: 'Member', width: '20%', cell: ({ server_name }) => <strong>{server_name}</strong> },
              {
                title: 'Status and keys',
                cell: ({ server_name, status }) =>
                  status === 'Offline' ? <Status status={status} /> : <OnMember {...props} member={server_name} />,
              },
            ]}
          />
        </Card>
      )}
    </>
  );
}

type MemberProps = ClusteredEditorProps & { readonly member: string };

const ownOf = ({ config }: Part, memberKeys: ReadonlySet<string>): ConfigMap =>
  keysWhere(config, (key) => memberKeys.has(key) && !key.startsWith('volatile.'));

function OnMember(props: MemberProps): ReactNode {
  const { url, member, memberKeys, isReadOnly } = props;
  const { data: part, error } = useApi<Part>(appendQuery(url, { target: member }));
  if (part === undefined) return <span className="muted">{error?.message}</span>;
  const own = ownOf(part, memberKeys);
  return (
    <div className="row">
      <Status status={part.status} />
      <span className="chips grow">
        {assignments(own).map((option) => (
          <code key={option}>{option}</code>
        ))}
      </span>
      {!isReadOnly && (
        <Button
          tone="quiet"
          isSmall
          icon={Pencil}
          aria-label={`Edit the keys of ${member}`}
          onClick={() => openDialog(<EditKeys {...props} seen={own} />)}
        />
      )}
    </div>
  );
}

function EditKeys({ url, name, member, entity, memberKeys, command, seen }: MemberProps & { readonly seen: ConfigMap }): ReactNode {
  const [own, setOwn] = useState(seen);
  const changed = Object.keys({ ...seen, ...own }).filter((key) => seen[key] !== own[key]);
  const save = (): Promise<void> =>
    update<Part>(appendQuery(url, { target: member }), (current) => {
      if (!isSame(ownOf(current, memberKeys), seen))
        throw new Error(`Somebody else changed ${name} on ${member}. Close this dialog and start again`);
      return { description: current.description, config: { ...keysWhere(current.config, (key) => !changed.includes(key)), ...own } };
    });
  return (
    <FormDialog
      title={`Edit ${name} on ${member}`}
      isWide
      submitLabel="Save"
      isIncomplete={changed.length === 0}
      command={incus(
        ...command('set'),
        changed.map((key) => `${key}=${own[key] ?? ''}`),
        flag('target', member),
      )}
      onSubmit={save}
    >
      <ConfigForm
        source={{ entity, isShown: (key) => memberKeys.has(key) && !key.startsWith('volatile.') }}
        featured={[...memberKeys]}
        value={own}
        onChange={setOwn}
      />
    </FormDialog>
  );
}
