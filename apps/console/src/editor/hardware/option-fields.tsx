import type { ReactNode } from 'react';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { KeySource } from '../config-keys.js';
import { KeyFields } from '../key-fields.js';
import type { DeviceFieldsProps } from './device-draft.js';
import type { DeviceOwner } from './device-owner.js';

/** Where the metadata describes the options of a device. @param nicType That of its network, for a NIC. */
export function sourceOf(owner: DeviceOwner, { type = '', nictype, gputype }: ConfigMap, nicType = 'bridged'): KeySource {
  const group = type === 'nic' ? `nic_${nictype ?? nicType}` : type === 'gpu' ? `gpu_${gputype ?? 'physical'}` : type;
  return { entity: 'devices', group, instanceType: owner.instance?.type };
}

interface OptionFieldsProps extends DeviceFieldsProps {
  /** The options to show, each with its hint. */
  readonly hints: ConfigMap;
  readonly nicType?: string | undefined;
}

export const OptionFields = ({ owner, draft, onChange, hints, nicType }: OptionFieldsProps): ReactNode => (
  <KeyFields
    source={sourceOf(owner, draft.device, nicType)}
    names={Object.keys(hints)}
    hints={hints}
    value={draft.device}
    onChange={(device) => onChange({ device })}
  />
);
