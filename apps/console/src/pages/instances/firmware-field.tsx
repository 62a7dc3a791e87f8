import type { ReactNode } from 'react';
import { Select } from '../../ui/fields.js';
import { FIRMWARE, type Firmware } from './firmware.js';

export const FirmwareField = ({
  value,
  onChange,
}: {
  readonly value: Firmware;
  readonly onChange: (firmware: Firmware) => void;
}): ReactNode => (
  <Select
    label="Firmware"
    hint="A system boots only with the kind that it was installed with: UEFI or BIOS."
    value={value}
    onChange={(chosen) => onChange(chosen as Firmware)}
    options={Object.entries(FIRMWARE).map(([name, { label }]) => ({ value: name, label }))}
  />
);
