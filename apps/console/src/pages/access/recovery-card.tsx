import type { ReactNode } from 'react';
import { type AuthRecoveryCodes, type AuthRecoveryStatus } from '@incus/api/access/sharing.js';
import { useApi } from '../../api/queries.js';
import { request, useAction } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { incus } from '../../text/commands.js';
import { countOf, formatTime } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { CodeBlock } from '../../ui/command.js';
import { ConfirmDialog, Dialog, openDialog } from '../../ui/dialog.js';
import { Notice, Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { newClientToken, RemoteCommand } from '../login/client-token.js';

const URL = '/1.0/x-auth/recovery-codes';

/** @returns Undefined unless the user is a colleague. */
function useUnusedCodes(): number | undefined {
  const { self } = useSession();
  const mayBeColleague = /^(user|tls)\//.test(self.id);
  const status = useApi<AuthRecoveryStatus>(mayBeColleague ? URL : undefined).data;
  return status?.available ? status.unused : undefined;
}

async function showNewCodes(): Promise<void> {
  const { codes } = await request<AuthRecoveryCodes>('POST', URL, {});
  openDialog(
    <Dialog title="Your recovery codes">
      <p>Keep them outside of this browser, for example in a password manager. Each logs you in once.</p>
      <CodeBlock text={codes.join('\n')} label="Copy the codes" />
      <p className="hint">Anybody who has a code can use it. They cannot be shown again.</p>
    </Dialog>,
  );
}

async function showNewToken(remote: string): Promise<void> {
  const token = await newClientToken('');
  openDialog(
    <Dialog title="Add a computer" isWide>
      <p>Run this on a computer that has the command incus:</p>
      <RemoteCommand remote={remote} token={token} />
      <p className="hint">It works once, until {formatTime(token.expires_at)}.</p>
    </Dialog>,
  );
}

/** Above every page, while a colleague has no codes. */
export function RecoveryBanner(): ReactNode {
  const create = useAction(showNewCodes);
  if (useUnusedCodes() !== 0) return null;
  return (
    <div className="connection-banner">
      <Notice
        action={
          <Button isSmall isBusy={create.isBusy} onClick={() => create.run()}>
            Create recovery codes
          </Button>
        }
      >
        You have no recovery codes. With one, you can log in again if this browser forgets your login.
      </Notice>
      <Problem error={create.error} />
    </div>
  );
}

export function RecoveryCard(): ReactNode {
  const { project } = useSession();
  const unused = useUnusedCodes();
  const addComputer = useAction(() => showNewToken(project));
  if (unused === undefined) return null;
  const replace = (
    <ConfirmDialog
      title="Replace your recovery codes"
      submitLabel="Replace"
      loses={[countOf(unused, 'unused code')]}
      command={incus('auth', 'recovery-codes')}
      onSubmit={showNewCodes}
    />
  );
  const actions = (
    <>
      {unused > 0 && (
        <Button isSmall onClick={() => openDialog(replace)}>
          Replace the codes
        </Button>
      )}
      <Button isSmall isBusy={addComputer.isBusy} onClick={() => addComputer.run()}>
        Add a computer
      </Button>
    </>
  );
  return (
    <Card title="Ways back in" actions={actions}>
      <p>
        Your login lasts while you use it. You have {countOf(unused, 'unused recovery code')}. On a computer that you have added,{' '}
        <code>incus auth login-link</code> logs you in too.
      </p>
      <Problem error={addComputer.error} />
    </Card>
  );
}
