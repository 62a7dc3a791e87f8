import { UserPlus } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Share } from '@incus/api/access/sharing.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { request, useAction } from '../../api/requests.js';
import { incus } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, openDialog } from '../../ui/dialog.js';
import { Loaded, Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { showInvitation } from './invitation.js';
import { ShareProject } from './share-project.js';

/** For administrators. */
export function ColleaguesCard({ project }: { readonly project: string }): ReactNode {
  const shares = useApi<Share[]>(appendQuery('/1.0/x-shares', { project }));
  const invite = useAction((name: string) => showInvitation(project, name));
  const share = (
    <Button icon={UserPlus} isSmall onClick={() => openDialog(<ShareProject project={project} />)}>
      Share
    </Button>
  );
  const actionsOf = ({ name }: Share): ReactNode => (
    <>
      <Button isSmall onClick={() => invite.run(name)}>
        New link
      </Button>{' '}
      <Button isSmall onClick={() => openDialog(<Unshare project={project} name={name} />)}>
        Remove
      </Button>
    </>
  );
  return (
    <Card title="Colleagues" actions={share} isFlush>
      <Problem error={invite.error} />
      <Loaded query={shares}>
        {(rows) => (
          <Table
            label="Colleagues"
            rows={rows}
            rowKey={({ name }) => name}
            empty={<p className="card-body muted">The project is not shared with a colleague.</p>}
            columns={[
              { title: 'Name', cell: ({ name }) => <strong>{name}</strong> },
              { title: 'Clients', isMinor: true, cell: ({ clients }) => clients },
              { title: 'Recovery codes', isMinor: true, cell: ({ recovery_codes }) => recovery_codes },
              { title: 'Actions', cell: actionsOf },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

const Unshare = ({ project, name }: { readonly project: string; readonly name: string }): ReactNode => (
  <ConfirmDialog
    title={`Remove ${name} from ${project}`}
    submitLabel="Remove"
    loses={[
      `the access of ${name} to this project`,
      `all logins, passkeys, clients and recovery codes of ${name}, unless a different project is shared too`,
    ]}
    command={incus('project', 'unshare', project, name)}
    onSubmit={() => request('DELETE', appendQuery(path`/1.0/x-shares/${name}`, { project }))}
  >
    <p className="muted">The project and its instances stay.</p>
  </ConfirmDialog>
);
