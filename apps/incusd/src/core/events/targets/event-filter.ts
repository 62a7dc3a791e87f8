import type { Event, EventLifecycle, EventLogging } from '@incus/api/server/event.js';

/** Which events a target is sent. An empty list of projects or actions leaves nothing out. */
export interface EventFilter {
  readonly types: readonly string[];
  /** The least important log message that is sent. */
  readonly level: string;
  readonly projects: readonly string[];
  /** Beginnings of actions, such as `instance-`. */
  readonly actions: readonly string[];
}

const LEVELS = ['panic', 'fatal', 'error', 'warning', 'info', 'debug', 'trace'];
const rankOf = (level: string): number => LEVELS.indexOf(level === 'warn' ? 'warning' : level.toLowerCase());

export function isWanted(event: Event, { types, level, projects, actions }: EventFilter): boolean {
  if (!types.includes(event.type)) return false;
  if (event.type !== 'lifecycle') return rankOf((event.metadata as EventLogging).level) <= rankOf(level);
  const { action } = event.metadata as EventLifecycle;
  const isOfProject = projects.length === 0 || event.project === undefined || projects.includes(event.project);
  return isOfProject && (actions.length === 0 || actions.some((beginning) => action.startsWith(beginning)));
}
