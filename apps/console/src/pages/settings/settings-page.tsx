import type { ReactNode } from 'react';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { appendQuery } from '@incus/client/calls.js';
import { useSearchParameter } from '../../api/location.js';
import { useMay, useMembers, useSession } from '../../api/session.js';
import { keysOf, useConfigMetadata } from '../../editor/config-keys.js';
import { ObjectEditor } from '../../editor/object-editor.js';
import type { Draft } from '../../editor/yaml.js';
import { assignments, flag, incus } from '../../text/commands.js';
import { CodeBlock } from '../../ui/command.js';
import { Select } from '../../ui/fields.js';
import { Notice } from '../../ui/notice.js';
import { Page } from '../../ui/page.js';
import { lockingKeys } from './lockout.js';

const FEATURED = ['core.https_address', 'core.login_expiry'];

const configOf = (draft: Draft): ConfigMap => (draft['config'] ?? {}) as ConfigMap;

export function SettingsPage(): ReactNode {
  const { environment, auth_user_method: method } = useSession().server;
  const [chosen, choose] = useSearchParameter('target');
  const target = environment.server_clustered ? chosen || environment.server_name : undefined;
  const isReadOnly = !useMay()('server', 'can_edit');
  const warning = (before: Draft, after: Draft): ReactNode => {
    const isToThisMember = target === undefined || target === environment.server_name;
    const keys = lockingKeys(configOf(before), configOf(after), { method, isToThisMember });
    const former = Object.fromEntries(keys.map((key) => [key, configOf(before)[key] ?? '']));
    return (
      keys.length > 0 && (
        <Notice tone="warning">
          <div className="stack">
            <p>
              <strong>A change of {keys.join(', ')} can lock this browser out.</strong> To undo it, run this on {environment.server_name}:
            </p>
            <CodeBlock text={incus('config', 'set', assignments(former))} label="Copy the command that undoes it" />
          </div>
        </Notice>
      )
    );
  };
  return (
    <Page title="Settings" description="Changes take effect at once." manual="reference/configuration">
      {isReadOnly && (
        <Notice>Only administrators can change settings, and see those that hold passwords, tokens and private addresses.</Notice>
      )}
      {target !== undefined && <MemberChooser value={target} onChange={choose} />}
      <ObjectEditor
        key={target}
        url={appendQuery('/1.0', { target })}
        name="the settings"
        writable={['config']}
        keys={{ entity: 'server' }}
        featured={FEATURED}
        command={(verb) => ['config', verb, flag('target', target)]}
        isReadOnly={isReadOnly}
        warning={warning}
      />
    </Page>
  );
}

function MemberChooser({ value, onChange }: { readonly value: string; readonly onChange: (member: string) => void }): ReactNode {
  const names = useMembers().map(({ server_name }) => server_name);
  const metadata = useConfigMetadata().data;
  const local = metadata ? keysOf(metadata, { entity: 'server' }).filter(({ scope }) => scope === 'local') : [];
  return (
    <div className="member-chooser">
      <Select label="Member" options={[...new Set([...names, value])]} value={value} onChange={onChange} />
      <details className="hint">
        <summary>It matters for a few keys, such as addresses. The others hold for the whole cluster.</summary>
        {local
          .map(({ name }) => name)
          .toSorted()
          .join(', ')}
      </details>
    </div>
  );
}
