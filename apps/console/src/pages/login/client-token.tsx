import type { ReactNode } from 'react';
import type { AuthClientToken } from '@incus/api/access/sharing.js';
import { request } from '../../api/requests.js';
import { incus } from '../../text/commands.js';
import { CodeBlock } from '../../ui/command.js';

/** @param identity Empty: the user's own. */
export const newClientToken = (identity: string): Promise<AuthClientToken> => request('POST', '/1.0/x-auth/client-tokens', { identity });

export const RemoteCommand = ({ remote, token }: { readonly remote: string; readonly token: AuthClientToken }): ReactNode => (
  <CodeBlock text={`${incus('remote', 'add', remote, token.token)} && ${incus('remote', 'switch', remote)}`} label="Copy the command" />
);
