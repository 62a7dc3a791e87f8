import type { ReactNode } from 'react';
import type { HostDisk } from '@incus/api/host/host.js';
import { useApi } from '../../api/queries.js';
import { messageOf } from '../../text/format.js';
import { Select } from '../../ui/fields.js';
import { diskLabel, disksUrl } from './disks.js';

/** `loop`: this member uses a loop file instead. */
export type DiskChoice = HostDisk | 'loop' | undefined;

interface DiskPickerProps {
  readonly label: string;
  /** Empty on a single server. */
  readonly member: string;
  readonly offersLoopFile: boolean;
  readonly value: DiskChoice;
  readonly onChange: (value: DiskChoice) => void;
}

/** Offers the disks that the server has found empty. The others are listed, with what is on them. */
export function DiskPicker({ label, member, offersLoopFile, value, onChange }: DiskPickerProps): ReactNode {
  const { data: disks, error } = useApi<HostDisk[]>(disksUrl(member), { refresh: 'actions' });
  const isFull = disks?.every(({ empty }) => !empty) === true;
  return (
    <Select
      label={member === '' ? label : `${label} on ${member}`}
      required
      hint={error ? messageOf(error) : isFull && 'No disk is empty. To reuse one, erase it on the host with "wipefs --all".'}
      options={[
        { value: '', label: disks === undefined && !error ? 'Looking for disks…' : 'Choose a disk' },
        ...(disks ?? []).map((disk) => ({
          value: disk.name,
          label: disk.empty ? diskLabel(disk) : `${diskLabel(disk)} (${disk.contents[0] ?? 'in use'})`,
          isDisabled: !disk.empty,
        })),
        ...(offersLoopFile ? [{ value: 'loop', label: 'None: use a loop file' }] : []),
      ]}
      value={typeof value === 'object' ? value.name : (value ?? '')}
      onChange={(name) => onChange(name === 'loop' ? name : disks?.find((disk) => disk.name === name))}
    />
  );
}
