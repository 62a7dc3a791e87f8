import { Fingerprint, Plus, Trash2 } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { AuthMethods, AuthPasskey } from '@incus/api/access/auth-login.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { incus } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { ConfirmDialog, FormDialog, openDialog } from '../../ui/dialog.js';
import { TextField } from '../../ui/fields.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Time } from '../../ui/values.js';
import { useIdentityName } from './identities.js';

/** Why no passkey can be registered here, if so. */
function obstacleOf({ passkey }: AuthMethods): string | undefined {
  if (location.protocol !== 'https:' || /^[\d.]+$|^\[/.test(location.hostname))
    return `Browsers allow passkeys only over HTTPS at a host name with a trusted certificate, not at ${location.host}.`;
  if (!passkey) return 'Passkeys are available once the upgrade of the cluster is finalized.';
  return 'PublicKeyCredential' in window ? undefined : 'This browser does not support passkeys.';
}

/** @param owner Only the passkeys of this identity, which is the user's own. */
export function PasskeysCard({ owner }: { readonly owner?: string }): ReactNode {
  const passkeys = useApi<AuthPasskey[]>('/1.0/x-auth/passkeys');
  const methods = useApi<AuthMethods>(owner && '/1.0/x-auth/methods', { refresh: 'actions' }).data;
  const nameOf = useIdentityName();
  const obstacle = methods && obstacleOf(methods);
  const add = methods && obstacle === undefined && (
    <Button icon={Plus} isSmall onClick={() => openDialog(<AddPasskey />)}>
      Add passkey
    </Button>
  );
  const remove = ({ id, name, identity }: AuthPasskey): void =>
    openDialog(
      <ConfirmDialog
        title={`Delete the passkey ${name}`}
        submitLabel="Delete"
        loses={[`this way to log in as ${nameOf(identity)}`, 'all logins that were made with it, also in this browser']}
        command={incus('auth', 'passkey', 'delete', id)}
        onSubmit={() => request('DELETE', path`/1.0/x-auth/passkeys/${id}`)}
      />,
    );
  const purpose = owner
    ? 'With a passkey you log in by fingerprint, face or PIN, without a link.'
    : 'People add theirs on their account page.';
  return (
    <Card title="Passkeys" actions={add} isFlush>
      <Loaded query={passkeys}>
        {(all) => {
          const rows = all.filter(({ identity }) => identity === (owner ?? identity));
          return (
            <>
              {rows.length > 0 && obstacle && <p className="card-body muted">{obstacle}</p>}
              <Table
                label="Passkeys"
                rows={rows}
                rowKey={({ id }) => id}
                empty={
                  <Empty icon={Fingerprint} title={obstacle ? 'Passkeys do not work here' : 'No passkeys'}>
                    {obstacle ?? purpose}
                  </Empty>
                }
                columns={[
                  { title: 'Name', sortBy: ({ name }) => name, cell: ({ name }) => <strong>{name}</strong> },
                  owner === undefined && { title: 'Identity', cell: ({ identity }) => nameOf(identity) },
                  { title: 'Works at', isMinor: true, cell: ({ host }) => host },
                  { title: 'Added', isMinor: true, cell: ({ created_at }) => <Time value={created_at} /> },
                  { title: 'Last used', cell: ({ last_used_at }) => <Time value={last_used_at} /> },
                  {
                    title: 'Actions',
                    cell: (passkey) => (
                      <Button tone="quiet" isSmall icon={Trash2} aria-label={`Delete ${passkey.name}`} onClick={() => remove(passkey)} />
                    ),
                  },
                ]}
              />
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}

async function register(name: string): Promise<void> {
  const { startRegistration } = await import('@simplewebauthn/browser');
  const optionsJSON = await request<Parameters<typeof startRegistration>[0]['optionsJSON']>('POST', '/1.0/x-auth/passkeys/options', {});
  await request('POST', '/1.0/x-auth/passkeys', { name, response: await startRegistration({ optionsJSON }) });
}

function AddPasskey(): ReactNode {
  const [name, setName] = useState('');
  return (
    // Only a browser can register a passkey, so there is no equal command.
    <FormDialog title="Add a passkey" submitLabel="Add" command={[]} onSubmit={() => register(name.trim())}>
      <TextField
        label="Name"
        placeholder="Laptop"
        hint={`It will work at ${location.host}. The browser must trust the certificate of this server.`}
        value={name}
        onChange={setName}
        required
        autoFocus
      />
    </FormDialog>
  );
}
