import type { ReactNode } from 'react';
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import { LIFETIME_KEYS, NEVER } from '@incus/api/instances/lifetime.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { Select, TextField } from '../../../ui/fields.js';
import { Card } from '../../../ui/page.js';
import type { Inherited, Part } from './create-cards.js';
import type { Draft } from './draft.js';

interface SandboxProps extends Part {
  readonly inherited: Inherited;
  /** The configuration of the project. */
  readonly rules: ConfigMap;
}

const defaultLifetime = (rules: ConfigMap): string => rules['lifetime.default'] || rules['lifetime.max'] || '';
const defaultAction = (rules: ConfigMap): string => rules[LIFETIME_KEYS.wantedAction] || 'delete';
const defaultEgress = (inherited: Inherited, rules: ConfigMap): string => inherited.config[EGRESS_KEY] || rules[EGRESS_KEY] || '';

/** For the summary, with what the project and the profiles give. */
export function sandboxFacts(draft: Draft, inherited: Inherited, rules: ConfigMap): Record<string, string | false> {
  const lifetime = draft.lifetime.trim() || defaultLifetime(rules);
  const end = (draft.lifetimeAction || defaultAction(rules)) === 'stop' ? 'Stopped' : 'Deleted';
  return {
    Lifetime: lifetime !== '' && lifetime !== NEVER && `${end} after ${lifetime}`,
    Egress: draft.egress.trim() || defaultEgress(inherited, rules) || false,
  };
}

/** When the instance ends, and where it may connect. */
export function Sandbox({ draft, onChange, inherited, rules }: SandboxProps): ReactNode {
  const maximum = rules['lifetime.max'] ? ` The project allows at most ${rules['lifetime.max']}.` : '';
  const ceiling = rules[EGRESS_KEY] ? " It can only narrow the project's list." : '';
  const actions = [
    { value: 'delete', label: 'Delete it with its data' },
    { value: 'stop', label: 'Stop it' },
  ];
  return (
    <Card title="Lifetime and egress">
      <div className="field-row">
        <TextField
          label="Lifetime"
          field={LIFETIME_KEYS.duration}
          value={draft.lifetime}
          onChange={(lifetime) => onChange({ lifetime })}
          placeholder={defaultLifetime(rules) || 'No deadline'}
          hint={`Such as 30m, 12h or 7d.${maximum}`}
        />
        <Select
          label="At the deadline"
          field={LIFETIME_KEYS.wantedAction}
          value={draft.lifetimeAction || defaultAction(rules)}
          onChange={(action) => onChange({ lifetimeAction: action === defaultAction(rules) ? '' : action })}
          options={actions}
        />
      </div>
      <TextField
        label="Allowed destinations"
        field={EGRESS_KEY}
        value={draft.egress}
        onChange={(egress) => onChange({ egress })}
        placeholder={defaultEgress(inherited, rules) || 'All'}
        hint={`It can connect only to these, such as *.debian.org, github.com:22. Type “none” to allow nothing.${ceiling}`}
      />
    </Card>
  );
}
