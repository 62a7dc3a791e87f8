import type { Project } from '@incus/api/projects/project.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { entityOf } from '../../text/entities.js';
import { useMay } from '../../api/session.js';

export const isRestricted = ({ config }: Project): boolean => isTrue(config['restricted']);

/** The URLs of its objects, without the profile `default`, which even an empty project has. */
export const contentsOf = ({ used_by }: Project): string[] =>
  used_by.filter((url) => {
    const { kind, name } = entityOf(url);
    return kind !== 'profile' || name !== 'default';
  });

export const useMayShare = (): boolean => useMay()('server', 'can_edit');
