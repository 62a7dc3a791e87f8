/** Images and exports count towards `limits.disk`. Each function that gives a project such a file calls this gate in its transaction. */
import { diskBytesLeft, noRoomForFiles } from '@incus/api/projects/project-limits.js';
import type { View } from '../../store/store.js';
import { contentsOf } from '../projects/project-contents.repository.js';
import { getProject } from '../projects/projects.repository.js';

/** In bytes. Undefined: no limit. @throws Fault `not-found` */
export function roomForFiles(view: View, projectId: number): number | undefined {
  const project = getProject(view, view.get<{ name: string }>('SELECT name FROM projects WHERE id = ?', projectId)?.name ?? '');
  return project.config['limits.disk'] ? diskBytesLeft(contentsOf(view, project)) : undefined;
}

/** @throws Fault `invalid` */
export function admitFiles(view: View, name: string, bytes: number): void {
  const project = getProject(view, name);
  const room = roomForFiles(view, project.id) ?? Infinity;
  if (bytes > room) throw noRoomForFiles(project, room);
}
