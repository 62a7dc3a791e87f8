import { readFileSync } from 'node:fs';
import { KNOWN_DIFFERENCES, type KnownDifference } from './known.js';
import { type Answers, type Recording, RECORDING_PATH } from './probe.js';

export type Difference = Readonly<Record<'service' | 'answer' | 'docker' | 'ours', string>>;

export const recording = JSON.parse(readFileSync(RECORDING_PATH, 'utf8')) as Recording;

export function differencesOf(service: string, ours: Answers): Difference[] {
  const docker = recording.services[service] ?? {};
  return Object.keys({ ...docker, ...ours })
    .map((answer) => ({ service, answer, docker: docker[answer] ?? 'absent', ours: ours[answer] ?? 'absent' }))
    .filter((one) => one.docker !== one.ours);
}

export const explains = (known: KnownDifference, { service, answer, ours }: Difference): boolean =>
  known.answers.includes(answer) && (known.services?.includes(service) ?? true) && known.ours.test(ours);

export const unlisted = (differences: readonly Difference[]): string[] =>
  differences
    .filter((one) => !KNOWN_DIFFERENCES.some((known) => explains(known, one)))
    .map(({ service, answer, docker, ours }) => `${service}, ${answer}: ${ours} instead of ${docker}`);
