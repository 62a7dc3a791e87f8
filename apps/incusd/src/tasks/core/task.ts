/** What a planner of a whole task returns (decision 150). */
import { quote } from '@incus/api/values/go-text.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import type { Run } from '../../projects/stacks/stack-operations.js';

export interface TaskStep {
  /** Its lines in the plan. */
  readonly lines: readonly string[];
  /** It reads its objects again, because hours may have passed since the plan. */
  readonly make: (run: Run) => Promise<void>;
}

export interface Task {
  /** Only what is not done yet. */
  readonly steps: readonly TaskStep[];
  readonly notes: readonly string[];
  readonly obstacles: readonly string[];
}

export const joined = (parts: readonly Partial<Task>[]): Task => ({
  steps: parts.flatMap(({ steps = [] }) => steps),
  notes: [...new Set(parts.flatMap(({ notes = [] }) => notes))],
  obstacles: [...new Set(parts.flatMap(({ obstacles = [] }) => obstacles))],
});

export interface Named {
  readonly project: string;
  readonly name: string;
}

/** Such as `"web" of project "shop"`. */
export const shown = ({ project, name }: Named): string =>
  project === DEFAULT_PROJECT ? quote(name) : `${quote(name)} of project ${quote(project)}`;

/** The words that a command about an object of this project ends with. */
export const projectFlag = (project: string): string[] => (project === DEFAULT_PROJECT ? [] : ['--project', project]);

const LISTED_MAX = 5;

export const fewOf = (texts: readonly string[]): string =>
  texts.length <= LISTED_MAX ? texts.join(', ') : `${texts.slice(0, LISTED_MAX).join(', ')} and ${texts.length - LISTED_MAX} more`;

/** @param member Empty: the member that gets the request decides. */
export const onMember = (url: string, member: string): string =>
  member === '' ? url : `${url}${url.includes('?') ? '&' : '?'}target=${encodeURIComponent(member)}`;
