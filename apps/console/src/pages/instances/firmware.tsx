import type { ReactNode } from 'react';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { Select } from '../../ui/fields.js';

export const FIRMWARE = {
  secure: { label: 'UEFI with Secure Boot', keys: { 'security.secureboot': 'true', 'security.csm': 'false' } },
  uefi: { label: 'UEFI', keys: { 'security.secureboot': 'false', 'security.csm': 'false' } },
  bios: { label: 'Legacy BIOS', keys: { 'security.secureboot': 'false', 'security.csm': 'true' } },
} as const;

export type Firmware = keyof typeof FIRMWARE;

/** @param config With the keys of the profiles. */
export const firmwareOf = (config: ConfigMap): Firmware =>
  isTrue(config['security.csm']) ? 'bios' : isFalse(config['security.secureboot']) ? 'uefi' : 'secure';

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
