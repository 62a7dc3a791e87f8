import type { ApplyObject } from '@incus/api/server/apply.js';
import { getProfileDefinition, profileExists } from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';

/** Without those that do not exist, for which the instance gets its error later. */
export function profilesOf(view: View, { project, profiles }: ApplyObject): ReturnType<typeof getProfileDefinition>[] {
  const home = effectiveProject(view, project, 'profiles');
  return (profiles ?? ['default']).filter((name) => profileExists(view, home, name)).map((name) => getProfileDefinition(view, home, name));
}
