import { SERVICE_KEY } from '@incus/api/server/stack.js';
import type { View } from '../../store/store.js';
import { effectiveProject } from '../projects/projects.repository.js';

/** The images that the services of stacks were made from, as `PROJECT/FINGERPRINT` with the project that has the image. */
export function imagesOfAllServices(view: View): Set<string> {
  const rows = view.all<{ project: string; fingerprint: string }>(
    `SELECT DISTINCT p.name AS project, image.value AS fingerprint
     FROM instances i JOIN projects p ON p.id = i.project_id
       JOIN instances_config service ON service.instance_id = i.id AND service.key = ?
       JOIN instances_config image ON image.instance_id = i.id AND image.key = 'volatile.base_image'`,
    SERVICE_KEY,
  );
  return new Set(rows.map(({ project, fingerprint }) => `${effectiveProject(view, project, 'images')}/${fingerprint}`));
}
