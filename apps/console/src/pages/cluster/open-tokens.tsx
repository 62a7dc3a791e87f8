import { Eye, X } from 'lucide-react';
import type { ReactElement, ReactNode } from 'react';
import type { Operation } from '@incus/api/server/operation.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { ConfirmDialog, openDialog } from '../../ui/dialog.js';
import { Menu } from '../../ui/menu.js';
import { Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { Table } from '../../ui/table.js';
import { Time } from '../../ui/values.js';

/** A single-use token that an operation stands for: to join the cluster, or to become a trusted client. */
export interface TokenKind<Token extends { readonly expires_at: string }> {
  /** Such as `join token`. */
  readonly noun: string;
  /** Gives a reason instead if the operation is no such token. */
  readonly of: (operation: Operation) => Token | string;
  readonly nameOf: (token: Token) => string;
  readonly dialog: (token: Token) => ReactElement;
  readonly revokeCommand: (name: string) => string;
}

/** Asks for a token, and shows it. */
export async function issueToken<Token extends { readonly expires_at: string }>(
  kind: TokenKind<Token>,
  url: string,
  body: object,
): Promise<void> {
  const token = kind.of(await request<Operation>('POST', url, body));
  if (typeof token === 'string') throw new Error(`The server returned no ${kind.noun}: ${token}`);
  openDialog(kind.dialog(token));
}

/** The tokens that nobody has used yet, or nothing if there is none. Only for administrators. */
export function OpenTokens<Token extends { readonly expires_at: string }>({ kind }: { readonly kind: TokenKind<Token> }): ReactNode {
  const { data, error } = useApi<Record<string, Operation[]>>('/1.0/operations?recursion=1&project=default', { everyMs: 30_000 });
  const rows = (data?.['running'] ?? []).flatMap((operation) => {
    const token = operation.class === 'token' ? kind.of(operation) : '';
    return typeof token === 'string' ? [] : [{ id: operation.id, name: kind.nameOf(token), token }];
  });
  if (rows.length === 0) return <Problem error={error} />;
  const revoke = (id: string, name: string): ReactElement => (
    <ConfirmDialog
      title={`Revoke the ${kind.noun} of ${name}`}
      submitLabel="Revoke"
      loses={[`the token: ${name} will need a new one`]}
      command={kind.revokeCommand(name)}
      onSubmit={() => request('DELETE', path`/1.0/operations/${id}`)}
    />
  );
  return (
    <Card title={`Unused ${kind.noun}s`} isFlush>
      <Table
        label={`Unused ${kind.noun}s`}
        rows={rows}
        rowKey={({ id }) => id}
        empty={null}
        columns={[
          { title: 'For', sortBy: ({ name }) => name, cell: ({ name }) => <strong>{name}</strong> },
          { title: 'Expires', cell: ({ token }) => <Time value={token.expires_at} /> },
          {
            title: 'Actions',
            cell: ({ id, name, token }) => (
              <Menu
                label={`Actions for the token of ${name}`}
                entries={[
                  { label: 'Show', icon: Eye, onAction: () => openDialog(kind.dialog(token)) },
                  { label: 'Revoke', icon: X, isDanger: true, onAction: () => openDialog(revoke(id, name)) },
                ]}
              />
            ),
          },
        ]}
      />
    </Card>
  );
}
