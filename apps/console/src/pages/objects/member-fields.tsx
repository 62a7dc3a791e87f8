import type { ReactNode } from 'react';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { useMembers } from '../../api/session.js';
import { Checkbox, Select, TextField } from '../../ui/fields.js';
import type { MemberValues } from './member-values.js';

/** The members that have pools and networks. */
export const useServers = (): readonly ClusterMember[] => useMembers().filter(({ roles }) => !roles.includes('witness'));

export interface MemberField {
  readonly key: string;
  readonly label: string;
  readonly placeholder?: string;
  readonly required?: boolean;
  /** The `id` of a `datalist`. */
  readonly list?: string;
}

interface MemberFieldsProps {
  readonly fields: readonly MemberField[];
  readonly hint: ReactNode;
  readonly value: MemberValues;
  readonly onChange: (value: MemberValues) => void;
}

/** Fields for member-specific keys: once for all members, or once for each. */
export function MemberFields({ fields, hint, value: { all, each }, onChange }: MemberFieldsProps): ReactNode {
  const members = useServers().map(({ server_name }) => server_name);
  const row = (member?: string): ReactNode => (
    <div key={member} className="field-row">
      {fields.map(({ key, label, ...rest }) => (
        <TextField
          key={key}
          {...rest}
          label={member === undefined ? label : `${label} on ${member}`}
          value={(member === undefined ? undefined : each?.[member]?.[key]) ?? all[key] ?? ''}
          onChange={(text) =>
            onChange(
              member === undefined
                ? { all: { ...all, [key]: text } }
                : { all, each: { ...each, [member]: { ...each?.[member], [key]: text } } },
            )
          }
        />
      ))}
    </div>
  );
  return (
    <>
      <div className="field">
        <div className="stack">{each === undefined ? row() : members.map(row)}</div>
        <p className="hint">{hint}</p>
      </div>
      {members.length > 1 && (
        <Checkbox
          label="Different on each member"
          value={each !== undefined}
          onChange={(isOn) => onChange({ all, each: isOn ? {} : undefined })}
        />
      )}
    </>
  );
}

interface MemberSelectProps {
  readonly hint: string;
  readonly value: string;
  readonly onChange: (member: string) => void;
}

/** For an object that lives on one member. Nothing on a single server. */
export function MemberSelect(props: MemberSelectProps): ReactNode {
  const options = useServers().map(({ server_name: value, status }) => ({
    value,
    label: status === 'Online' ? value : `${value} (${status})`,
    isDisabled: status === 'Offline',
  }));
  return (
    options.length > 0 && <Select label="Member" required options={[{ value: '', label: 'Choose a member' }, ...options]} {...props} />
  );
}
