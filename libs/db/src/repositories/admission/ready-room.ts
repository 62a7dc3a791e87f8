import { type CountedInstance, hasLimits, type ProjectContents, projectResources } from '@incus/api/projects/project-limits.js';
import type { View } from '../../store/store.js';
import { KEPT_READY } from '../instances/kept-ready.repository.js';
import { contentsOf, countedInstance, judgedInstances } from '../projects/project-contents.repository.js';
import type { ProjectRecord } from '../projects/projects.repository.js';

/** What the limits of a project leave for instances that are kept ready. The oldest get it first, so all members agree. */
export class ReadyRoom {
  /** The names of those that no longer fit. */
  readonly surplus = new Set<string>();
  /** By the name of each limited resource. */
  private readonly left = new Map<string, number>();

  constructor(
    view: View,
    private readonly project: ProjectRecord,
  ) {
    if (!hasLimits(project.config)) return;
    for (const [resource, { Limit, Usage }] of Object.entries(projectResources(contentsOf(view, project), 0)))
      if (Limit >= 0) this.left.set(resource, Limit - Usage);
    const kept = judgedInstances(view, `${KEPT_READY} AND pr.id = ?`, [project.id]);
    for (const one of kept.toSorted((a, b) => (a.id ?? 0) - (b.id ?? 0)).map(countedInstance)) {
      if (this.lackingFor(one) !== undefined) this.surplus.add(one.name);
      else for (const [resource, amount] of this.needsOf(one)) this.left.set(resource, (this.left.get(resource) ?? 0) - amount);
    }
  }

  /** @returns A resource of which too little is left, as the state of a project names it. */
  lackingFor(instance: CountedInstance): string | undefined {
    return this.needsOf(instance).find(([resource, amount]) => amount > (this.left.get(resource) ?? 0))?.[0];
  }

  private needsOf(instance: CountedInstance): (readonly [resource: string, amount: number])[] {
    const alone: ProjectContents = { project: this.project, instances: [instance], volumes: [], profiles: [] };
    return Object.entries(projectResources(alone, 0))
      .filter(([resource, { Usage }]) => Usage > 0 && this.left.has(resource))
      .map(([resource, { Usage }]) => [resource, Usage]);
  }
}
