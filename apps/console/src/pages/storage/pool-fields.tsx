import type { ReactNode } from 'react';
import type { PoolField } from '@incus/api/server/drivers.js';
import { MEMBER_POOL_KEYS } from '@incus/api/storage/storage-pool.js';
import { Checkbox, TextField } from '../../ui/fields.js';
import { SizeField } from '../../ui/pickers.js';
import type { MemberValues } from '../objects/member-values.js';

interface PoolFieldsProps {
  readonly fields: readonly PoolField[];
  /** None on a single server. */
  readonly members: readonly string[];
  readonly value: MemberValues;
  readonly onChange: (value: MemberValues) => void;
}

/** The questions that a driver asks about a new pool. Member-specific ones can be answered for each member. */
export function PoolFields({ fields, members, value: { all, each }, onChange }: PoolFieldsProps): ReactNode {
  const inputs = (field: PoolField): ReactNode => {
    const { key } = field;
    if (each === undefined || !MEMBER_POOL_KEYS.has(key))
      return <Input key={key} field={field} value={all[key] ?? ''} onChange={(text) => onChange({ all: { ...all, [key]: text }, each })} />;
    return members.map((member) => (
      <Input
        key={`${key} ${member}`}
        field={{ ...field, label: `${field.label} on ${member}` }}
        value={each[member]?.[key] ?? all[key] ?? ''}
        onChange={(text) => onChange({ all, each: { ...each, [member]: { ...each[member], [key]: text } } })}
      />
    ));
  };
  return (
    <>
      <div className="field-row pool-fields">{fields.filter(({ type }) => type !== 'bool').map(inputs)}</div>
      {fields.filter(({ type }) => type === 'bool').map(inputs)}
      {members.length > 1 && fields.some(({ key }) => MEMBER_POOL_KEYS.has(key)) && (
        <Checkbox
          label="Different on each member"
          value={each !== undefined}
          onChange={(isOn) => onChange({ all, each: isOn ? {} : undefined })}
        />
      )}
    </>
  );
}

interface InputProps {
  readonly field: PoolField;
  readonly value: string;
  readonly onChange: (value: string) => void;
}

function Input({ field: { type, label, hint, placeholder, required }, value, onChange }: InputProps): ReactNode {
  const common = { label, hint, placeholder, required, value, onChange };
  if (type === 'bool') return <Checkbox label={label} hint={hint} value={value !== ''} onChange={(isOn) => onChange(isOn ? 'true' : '')} />;
  if (type === 'size') return <SizeField {...common} />;
  return type === 'number' ? <TextField {...common} inputMode="numeric" pattern="[1-9][0-9]*" /> : <TextField {...common} />;
}
