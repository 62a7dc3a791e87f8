import type { ReactNode } from 'react';
import { ALLOW_ROOT, type AuthRole } from '@incus/api/access/auth-group.js';
import { Checkbox } from '../../ui/fields.js';

export const withRootChoice = (url: string, allowsRoot: boolean): string => (allowsRoot ? `${url}?${ALLOW_ROOT}=true` : url);

interface Props {
  readonly role: AuthRole;
  readonly value: boolean;
  readonly onChange: (value: boolean) => void;
}

/** The server decides which roles need it. */
export function RootChoice({ role, value, onChange }: Props): ReactNode {
  if (role.role === 'viewer' || role.role === 'user') return null;
  return (
    <Checkbox
      label="Allow a role that is as good as root"
      hint="Such as operator of a project that is not restricted."
      value={value}
      onChange={onChange}
    />
  );
}
