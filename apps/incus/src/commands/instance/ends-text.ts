import { type InstanceEnd, type InstanceEnds, withRestarts } from '@incus/api/instances/instance-end.js';
import { localDate } from '../../output/dates.js';

/** For a table. */
export const endBrief = (end: InstanceEnd | undefined): string =>
  end === undefined ? '' : withRestarts(end.reason === 'requested' ? end.message : end.summary, end);

/** The lines below the status of a stopped instance. */
export function reasonText(end: InstanceEnd): string {
  const remedy = end.advice === undefined ? '' : `Remedy: ${end.advice}${end.command === undefined ? '' : `: ${end.command}`}\n`;
  return `Reason: ${end.message}\n${remedy}`;
}

export function endsText({ ends, output }: InstanceEnds): string {
  if (ends.length === 0) return '';
  const lines = ends.map((end) => `  ${localDate(end.at)}: ${withRestarts(end.message, end)}\n`);
  const quoted = output === undefined ? '' : `  Output before the last failure:\n${output.replace(/^/gm, '    | ')}\n`;
  return `\nRecent stops:\n${lines.join('')}${quoted}`;
}
