import type { Project } from '@incus/api/projects/project.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { entityOf } from '../../text/entities.js';
import { SHARING_EXTENSION } from '@incus/api/access/sharing.js';
import { useMay, useSession } from '../../api/session.js';

export const isRestricted = ({ config }: Project): boolean => isTrue(config['restricted']);

/** The URLs of its objects, without the profile `default`, which even an empty project has. */
export const contentsOf = ({ used_by }: Project): string[] =>
  used_by.filter((url) => {
    const { kind, name } = entityOf(url);
    return kind !== 'profile' || name !== 'default';
  });

export function useMayShare(): boolean {
  const { server } = useSession();
  return useMay()('server', 'can_edit') && server.api_extensions.includes(SHARING_EXTENSION);
}
