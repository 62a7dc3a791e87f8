/** The targets for a fleet of 50,000 instances. Each is a ratio of two figures. */
import { kept } from './kept-results.js';
import { type Figures, OPERATIONS, type OperationName } from './operations.js';
import { shown } from './tables.js';

const ratio = (own: number | undefined, other: number | undefined): number => (own ?? Number.NaN) / (other ?? Number.NaN);

const cpuOf = (fleet: Figures | undefined, name: OperationName, member: number): number | undefined =>
  fleet?.costs[name]?.cpuMs[member - 1];

/** Placement chooses m1 or m3, by the size of the fleet. The one that gets the instance has more to do. */
export function launchCosts(fleet: Figures | undefined): { readonly chosen: number; readonly other: number } {
  const costs = [1, 3].map((member) => cpuOf(fleet, 'launch', member) ?? Number.NaN);
  return { chosen: Math.max(...costs), other: Math.min(...costs) };
}

const longestBlock = (fleet: Figures | undefined): number =>
  Math.max(...Object.keys(OPERATIONS).map((name) => fleet?.costs[name as OperationName]?.blockMs ?? Number.NaN));

function row(title: string, measured: number, limit: number): string[] {
  if (Number.isNaN(measured)) return [title, '–', `${limit}×`, 'not run'];
  return [title, `${shown(measured)}×`, `${limit}×`, measured <= limit ? 'met' : '**missed**'];
}

export function targetRows(): string[][] {
  const small = kept('100');
  const medium = kept('5000');
  const large = kept('50000');
  const growth = (base: Figures | undefined, name: OperationName, ...members: number[]): number =>
    Math.max(...members.map((member) => ratio(cpuOf(large, name, member), cpuOf(base, name, member))));
  const perInstance = (part: 'death-500' | 'death-2000'): number => ratio(kept(part)?.cpuMs, kept(part)?.instances);
  return [
    row('A change on its member, against 100', growth(small, 'change', 2), 2),
    row('A change on the other members, against 100', growth(small, 'change', 1, 3), 2),
    row('A launch on the member that is asked, against 100', growth(small, 'launch', 2), 2),
    row('A launch on the member that gets it, against 100', ratio(launchCosts(large).chosen, launchCosts(small).chosen), 2),
    row('A launch on the third member, against 100', ratio(launchCosts(large).other, launchCosts(small).other), 2),
    row('A minute with scrapes on m3, against 100', growth(small, 'minute', 3), 2),
    row('Health, against 5,000', growth(medium, 'health', 1), 12),
    row('`protection list`, against 5,000', growth(medium, 'protection', 1), 12),
    row('A list, against 5,000', growth(medium, 'list', 1), 12),
    row('A profile change, against 5,000', growth(medium, 'profile', 1), 12),
    row('Health at 5,000, against the previous release', ratio(cpuOf(medium, 'health', 1), cpuOf(kept('released'), 'health', 1)), 1.2),
    row('The longest block in any of these, against 100', ratio(longestBlock(large), longestBlock(small)), 2),
    row('The first of 2,000 instances runs again, against 4', ratio(kept('death-2000')?.firstMs, kept('death-4')?.firstMs), 1.5),
    row('CPU time for each of 2,000 instances, against 500', ratio(perInstance('death-2000'), perInstance('death-500')), 1.2),
  ];
}
