import type { ReactNode } from 'react';
import { ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { useSession } from '../../api/session.js';
import { TextField, type Valued } from '../../ui/fields.js';
import { grantText, useProject } from './ingress.js';

const HINT = 'A host name for HTTPS, an optional path, and the port on which the instance serves plain HTTP.';

interface RouteFieldProps extends Valued<string> {
  readonly about?: string | undefined;
  readonly required?: boolean;
  readonly autoFocus?: boolean;
}

export function RouteField({ about = HINT, ...props }: RouteFieldProps): ReactNode {
  const project = useProject(useSession().project);
  const hint = project && isRestrictedProject(project.config) ? `${about} ${grantText(project)}` : about;
  return <TextField label="Route" field={ROUTES_KEY} placeholder="shop.example.com:3000" hint={hint} {...props} />;
}
