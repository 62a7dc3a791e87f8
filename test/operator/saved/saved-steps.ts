/** What can happen to a container with `migration.stateful`, running or saved. */
import type { Place } from '../world.js';

export interface SavedState extends Place {
  readonly status: 'Running' | 'Saved';
  /** The marker on its root disk. */
  readonly disk: string;
  /** Whether the marker in its `/dev`, which a boot empties, is that one too. */
  readonly hasMemory: boolean;
  /** The marker of its stateful snapshot. */
  readonly snapshot: string | undefined;
}

export interface SavedStep {
  /** Without the project. */
  readonly command: string;
  readonly changes: Partial<SavedState>;
  /** Commands that must succeed afterwards. */
  readonly after?: readonly string[];
  /** A member may be killed during it. The container then `runs` by itself, or after a `start`. */
  readonly afterKill?: 'runs' | 'start';
}

/** @param other A place that differs from the container's in every field. @returns False if the step is not possible now */
type Choose = (now: SavedState, other: Place) => SavedStep | false;

const running =
  (choose: Choose): Choose =>
  (now, other) =>
    now.status === 'Running' && choose(now, other);
const saved =
  (choose: Choose): Choose =>
  (now, other) =>
    now.status === 'Saved' && choose(now, other);

export const SAVED_STEPS: Record<string, Choose> = {
  'move with memory': running(({ name }, { member }) => ({
    command: `move ${name} --target ${member}`,
    changes: { member },
    afterKill: 'runs',
  })),
  'move without memory': running(({ name }, { member }) => ({
    command: `move ${name} --target ${member} --stateless`,
    changes: { member, hasMemory: false },
  })),
  'evacuate with memory': running(({ member }) => ({
    command: `cluster evacuate ${member} --force`,
    after: [`cluster restore ${member} --force`],
    changes: {},
  })),
  'stateful snapshot': running(({ name, disk }) => ({
    command: `snapshot create ${name} kept --stateful --reuse`,
    changes: { snapshot: disk },
  })),
  'stateful restore': ({ name, snapshot }) =>
    snapshot !== undefined && {
      command: `snapshot restore ${name} kept --stateful`,
      changes: { status: 'Running', disk: snapshot, hasMemory: true },
    },
  'stateful stop': running(({ name }) => ({ command: `stop ${name} --stateful`, changes: { status: 'Saved' }, afterKill: 'start' })),
  resume: saved(({ name }) => ({ command: `start ${name}`, changes: { status: 'Running' }, afterKill: 'start' })),
  'discard the state': saved(({ name }) => ({ command: `start ${name} --stateless`, changes: { status: 'Running', hasMemory: false } })),
  'rename while saved': saved((now, { name }) => ({ command: `rename ${now.name} ${name}`, changes: { name } })),
  'move to a member while saved': saved(({ name }, { member }) => ({ command: `move ${name} --target ${member}`, changes: { member } })),
  'move to a pool while saved': saved(({ name }, { pool }) => ({ command: `move ${name} --storage ${pool}`, changes: { pool } })),
  'move to a project while saved': saved(({ name }, { project }) => ({
    command: `move ${name} ${name} --target-project ${project}`,
    changes: { project },
  })),
  'replace by a copy': saved((now, { name }) => ({
    command: `copy ${now.name} ${name} --instance-only --target ${now.member}`,
    after: [`delete ${now.name}`, `start ${name}`],
    changes: { name, status: 'Running', hasMemory: false, snapshot: undefined },
  })),
};
