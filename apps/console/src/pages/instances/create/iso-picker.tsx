import type { ReactNode } from 'react';
import { useCustomVolumes } from '../../../api/volumes.js';
import { FileField, Select } from '../../../ui/fields.js';
import { Problem } from '../../../ui/notice.js';
import type { Iso } from './draft.js';

interface IsoPickerProps {
  readonly label: string;
  readonly hint: string;
  readonly isRequired: boolean;
  readonly pools: readonly string[];
  /** Leaves out the ISOs on other members. */
  readonly member?: string | undefined;
  readonly value: Iso | undefined;
  /** At most one of the two is defined. */
  readonly onChange: (iso: Iso | undefined, file?: File) => void;
}

const labelOf = ({ name, pool, location }: Iso): string => `${name} in ${pool}${location && ` on ${location}`}`;

export function IsoPicker({ label, hint, isRequired, pools, member, value, onChange }: IsoPickerProps): ReactNode {
  const { volumes, error } = useCustomVolumes(pools);
  const isos = volumes
    .filter(({ content_type, location }) => content_type === 'iso' && (!member || [member, ''].includes(location)))
    .map(({ pool, name, location }) => ({ pool, name, location }));
  const chosen = isos.find(
    ({ pool, name, location }) => pool === value?.pool && name === value.name && (location === '' || location === value.location),
  );
  return (
    <>
      {isos.length > 0 && (
        <Select
          label={label}
          value={chosen ? labelOf(chosen) : ''}
          options={[{ value: '', label: 'Upload a new one' }, ...isos.map(labelOf)]}
          onChange={(text) => onChange(isos.find((iso) => labelOf(iso) === text))}
        />
      )}
      {value === undefined && (
        <FileField label={`${label} file`} accept=".iso" required={isRequired} hint={hint} onChange={(file) => onChange(undefined, file)} />
      )}
      <Problem error={error} />
    </>
  );
}
