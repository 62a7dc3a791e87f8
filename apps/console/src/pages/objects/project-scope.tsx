import type { ReactNode } from 'react';
import { useSearchParameter } from '../../api/location.js';
import { useMay, useSession } from '../../api/session.js';
import { Checkbox } from '../../ui/fields.js';

/** The project of a list, undefined for all, and the box that switches. For administrators "all" is more than the projects that exist. */
export function useProjectScope(): readonly [project: string | undefined, box: ReactNode] {
  const { project, projects } = useSession();
  const [scope, setScope] = useSearchParameter('all-projects');
  const box = (useMay()('server', 'can_edit') || projects.length > 1) && (
    <Checkbox label="All projects" value={scope !== ''} onChange={(isOn) => setScope(isOn ? 'true' : '')} />
  );
  return [scope === '' ? project : undefined, box];
}
