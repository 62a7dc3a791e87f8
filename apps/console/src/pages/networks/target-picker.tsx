import { type ReactNode, useState } from 'react';
import type { Network, NetworkLease } from '@incus/api/networks/network.js';
import { compareNames } from '../../text/format.js';
import { Select, TextField } from '../../ui/fields.js';
import { useLeases } from './leases.js';

const OTHER = 'other';

/** The addresses of instances that a listener can send to. @param listenAddress Decides the family. @param member Of a member's own forward. */
export function useTargets(network: Network, listenAddress: string, member?: string): readonly NetworkLease[] {
  return (useLeases(network).data ?? [])
    .filter(({ type, address }) => (type === 'static' || type === 'dynamic') && address.includes(':') === listenAddress.includes(':'))
    .filter(({ location }) => member === undefined || location === member)
    .toSorted((a, b) => compareNames(a.hostname, b.hostname));
}

/** Such as `web (10.20.0.10)`, or only the address. */
export function targetName(address: string, leases: readonly NetworkLease[]): string {
  const host = leases.find((lease) => lease.address === address)?.hostname;
  return host ? `${host} (${address})` : address;
}

interface TargetPickerProps {
  readonly label: string;
  readonly targets: readonly NetworkLease[];
  /** The name of the empty value. Without it, a target is required. */
  readonly none?: string;
  readonly value: string;
  readonly onChange: (address: string) => void;
}

/** An instance, or any other address. */
export function TargetPicker({ label, targets, none, value, onChange }: TargetPickerProps): ReactNode {
  const [wantsOther, setWantsOther] = useState(false);
  const addresses = [...new Set(targets.map(({ address }) => address))];
  const isOther = wantsOther || (value !== '' && !addresses.includes(value));
  return (
    <div className="target-picker">
      <Select
        label={label}
        required={none === undefined}
        options={[
          { value: '', label: none ?? 'Choose an instance' },
          ...addresses.map((address) => ({ value: address, label: targetName(address, targets) })),
          { value: OTHER, label: 'A different address' },
        ]}
        value={isOther ? OTHER : value}
        onChange={(chosen) => {
          setWantsOther(chosen === OTHER);
          onChange(chosen === OTHER ? '' : chosen);
        }}
      />
      {isOther && (
        <TextField
          label={`${label}: address`}
          required
          value={value}
          onChange={(text) => {
            setWantsOther(true);
            onChange(text.trim());
          }}
        />
      )}
    </div>
  );
}
