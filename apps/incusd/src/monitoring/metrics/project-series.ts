import { countProjectObjects } from '@incus/db/repositories/projects/project-counts.repository.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import { remembered } from '@incus/db/store/remembered.js';
import type { Store } from '@incus/db/store/store.js';
import { projectState } from '../../projects/project-state.js';
import { gaugeText, type Sample } from './exposition.js';

/** Adding up usage reads every instance of a project, so only projects with limits have it, as in Incus. */
const projectFigures = remembered((view) => {
  const countsOf = countProjectObjects(view);
  return listProjects(view).map((project) => {
    const hasLimits = Object.keys(project.config).some((key) => key.startsWith('limits.'));
    const limits = hasLimits ? Object.entries(projectState(view, project).resources) : [];
    return { project: project.name, counts: countsOf(project.id), limits };
  });
});

/**
 * The API extension `metrics_project_resources`, with the names, labels and help texts of Incus 7.0.2.
 * @param allowed The projects that the caller may see; undefined: all.
 */
export function projectSeries(store: Store, allowed: ReadonlySet<string> | undefined): string {
  const shown = projectFigures(store).filter(({ project }) => allowed?.has(project) ?? true);
  const ofLimits = (field: 'Limit' | 'Usage'): Sample[] =>
    shown.flatMap(({ project, limits }) => limits.map(([resource, state]): Sample => [{ project, resource }, state[field]]));
  return [
    gaugeText(
      'incus_project_resources_total',
      'Current resource count in a project.',
      shown.flatMap(({ project, counts }) => counts.map(([resource, count]): Sample => [{ project, resource }, count])),
    ),
    gaugeText('incus_project_limit', 'Current project resource limit.', ofLimits('Limit')),
    gaugeText('incus_project_usage', 'Current project resource usage.', ofLimits('Usage')),
  ].join('');
}
