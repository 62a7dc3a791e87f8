import { type ReactNode, useState } from 'react';
import type { ClusterMemberJoinToken } from '@incus/api/cluster/cluster.js';
import { encodeJoinToken, joinTokenOf } from '@incus/client/join-token.js';
import { request } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { incus, withInput } from '../../text/commands.js';
import { formatTime, isNever } from '../../text/format.js';
import { CopyButton } from '../../ui/button.js';
import { CodeBlock } from '../../ui/command.js';
import { Dialog, FormDialog } from '../../ui/dialog.js';
import { TextField } from '../../ui/fields.js';
import { Notice } from '../../ui/notice.js';
import { issueToken, type TokenKind } from './open-tokens.js';

export const JOIN_TOKENS: TokenKind<ClusterMemberJoinToken> = {
  noun: 'join token',
  of: joinTokenOf,
  nameOf: ({ server_name }) => server_name,
  dialog: (token) => <JoinToken token={token} />,
  revokeCommand: (name) => incus('cluster', 'revoke-token', name),
};

export function AddMember(): ReactNode {
  const [name, setName] = useState('');
  return (
    <FormDialog
      title="Add a member"
      submitLabel="Create join token"
      command={incus('cluster', 'add', name.trim() || 'NAME')}
      onSubmit={() => issueToken(JOIN_TOKENS, '/1.0/cluster/members', { server_name: name.trim() })}
    >
      <p>Install the same version on the new server. You then get one command to run there.</p>
      <TextField label="Name of the new member" value={name} onChange={setName} required autoFocus />
    </FormDialog>
  );
}

function JoinToken({ token }: { readonly token: ClusterMemberJoinToken }): ReactNode {
  const [address, setAddress] = useState('');
  const text = encodeJoinToken(token);
  const preseed = `cluster:\n  enabled: true\n  server_address: ${JSON.stringify(address.trim() || 'ADDRESS:8443')}\n  cluster_token: ${text}`;
  return (
    <Dialog title={`Join ${token.server_name} to the cluster`} isWide>
      <TextField
        label="Address of the new server"
        hint="The members must reach this port, and the one 10,000 above it."
        placeholder="10.0.0.2:8443"
        value={address}
        onChange={setAddress}
        autoFocus
      />
      <p>Run this on the new server:</p>
      <CodeBlock text={withInput(incus('admin', 'init', '--preseed'), preseed)} label="Copy the command" />
      <div className="row muted">
        <span>
          To choose its disks and NICs, run <code>incus admin init</code> instead and enter the token.
        </span>
        <CopyButton text={text} label="Copy the token" />
      </div>
      <p className="hint">The token works once{isNever(token.expires_at) ? '' : `, until ${formatTime(token.expires_at)}`}.</p>
    </Dialog>
  );
}

export function EnableClustering(): ReactNode {
  const { config, environment, auth_user_method: method } = useSession().server;
  const configured = config['cluster.https_address'] || config['core.https_address'];
  const [name, setName] = useState(environment.server_name.split('.')[0] ?? '');
  const [address, setAddress] = useState(config['cluster.https_address'] || (environment.addresses[0] ?? ''));
  const isNew = address.trim() !== configured;
  const enable = async (): Promise<void> => {
    if (isNew) await request('PATCH', '/1.0', { config: { 'cluster.https_address': address.trim() } });
    await request('PUT', '/1.0/cluster', { server_name: name.trim(), enabled: true });
    // A browser asks about a new certificate only when it loads a page.
    location.reload();
  };
  return (
    <FormDialog
      title="Enable clustering"
      submitLabel="Enable clustering"
      command={[
        ...(isNew ? [incus('config', 'set', `cluster.https_address=${address.trim()}`)] : []),
        incus('cluster', 'enable', name.trim()),
      ]}
      onSubmit={enable}
    >
      <p>This server becomes the first member of a new cluster. Its instances keep running. This cannot be undone.</p>
      <TextField label="Name of this member" value={name} onChange={setName} required autoFocus />
      <TextField
        label="Address for the other members"
        hint="It cannot be changed later."
        placeholder="10.0.0.1:8443"
        value={address}
        onChange={setAddress}
        required
      />
      <Notice tone="warning">
        The cluster gets a new certificate, which remote clients must accept again.
        {method !== 'unix' && ' If this page loses its connection, reload it.'}
      </Notice>
    </FormDialog>
  );
}
