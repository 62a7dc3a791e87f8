import type { AuthRole } from '@incus/api/access/auth-group.js';
import type { AuthGroupRecord } from '@incus/db/repositories/access/auth-groups.repository.js';

export const isOperatorOf = ({ role, type, name }: AuthRole, project: string): boolean =>
  role === 'operator' && type === 'project' && name === project;

export const operates = ({ roles }: AuthGroupRecord, project: string): boolean => roles.some((role) => isOperatorOf(role, project));
