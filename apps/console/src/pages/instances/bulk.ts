import type { InstanceName } from '../../api/instance-summaries.js';
import type { Progress } from '../../api/requests.js';
import { incus, projectFlag } from '../../text/commands.js';
import { countOf, messageOf } from '../../text/format.js';

/** A browser has six connections to a server, and the page needs some of them. */
const AT_ONCE = 4;
const NAMED_MAX = 10;

/**
 * Does the work for every instance, also after one has failed.
 * @throws Error with the server's message for each instance that failed
 */
export async function forEachInstance<T extends InstanceName>(
  instances: readonly T[],
  work: (instance: T) => Promise<unknown>,
  onProgress?: Progress,
): Promise<void> {
  const waiting = instances.values();
  const failures: string[] = [];
  let done = 0;
  const worker = async (): Promise<void> => {
    for (const instance of waiting) {
      await work(instance).catch((error: unknown) => failures.push(`${instance.name}: ${messageOf(error)}`));
      onProgress?.(`${++done} of ${instances.length}`);
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  if (failures.length === 0) return;
  const head = instances.length === 1 ? [] : [`${failures.length} of ${countOf(instances.length, 'instance')} failed.`];
  throw new Error([...head, ...failures.slice(0, NAMED_MAX), ...(failures.length > NAMED_MAX ? ['…'] : [])].join('\n'));
}

/** `a, b and 3 more`. */
export function namesOf(instances: readonly InstanceName[]): string {
  const hasProjects = new Set(instances.map(({ project }) => project)).size > 1;
  const names = instances.slice(0, NAMED_MAX).map(({ name, project }) => (hasProjects ? `${project}/${name}` : name));
  return `${names.join(', ')}${instances.length > NAMED_MAX ? ` and ${instances.length - NAMED_MAX} more` : ''}`;
}

/** One command line for each project. */
export const commandsFor = (words: readonly string[], instances: readonly InstanceName[]): string[] =>
  [...new Set(instances.map(({ project }) => project))].map((project) =>
    incus(
      words,
      instances.filter((instance) => instance.project === project).map(({ name }) => name),
      projectFlag(project),
    ),
  );
