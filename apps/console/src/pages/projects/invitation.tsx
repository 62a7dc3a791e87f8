import type { AuthLoginLink } from '@incus/api/access/auth-login.js';
import { request } from '../../api/requests.js';
import { formatTime } from '../../text/format.js';
import { CodeBlock } from '../../ui/command.js';
import { Dialog, openDialog } from '../../ui/dialog.js';
import { newClientToken, RemoteCommand } from '../login/client-token.js';

/** Creates a link and a token for a colleague. */
export async function showInvitation(project: string, name: string): Promise<void> {
  const identity = `user/${name}`;
  const link = await request<AuthLoginLink>('POST', '/1.0/x-auth/login-links', { identity, expiry: '' });
  const token = await newClientToken(identity);
  openDialog(
    <Dialog title={`Send these to ${name}`} isWide>
      <p>In a browser:</p>
      <CodeBlock text={link.urls[0] ?? ''} label="Copy the link" />
      <p>On the command line:</p>
      <RemoteCommand remote={project} token={token} />
      <p className="hint">
        Each works once, until {formatTime(token.expires_at)}. Anybody who has them can use them. They cannot be shown again.
      </p>
    </Dialog>,
  );
}
