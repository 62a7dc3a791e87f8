import type { InstanceEnd, InstanceEnds } from '@incus/api/instances/instance-end.js';
import { localDate } from '../../output/dates.js';

const restartsText = ({ restarts }: InstanceEnd): string => `${restarts} automatic restart${restarts === 1 ? '' : 's'}`;

/** For a table. */
export const endBrief = (end: InstanceEnd | undefined): string =>
  end === undefined ? '' : (end.reason === 'requested' ? end.message : end.summary) + (end.restarts > 0 ? ` (${restartsText(end)})` : '');

/** The lines below the status of a stopped instance. */
export function reasonText(end: InstanceEnd): string {
  const remedy = end.advice === undefined ? '' : `Remedy: ${end.advice}${end.command === undefined ? '' : `: ${end.command}`}\n`;
  return `Reason: ${end.message}\n${remedy}`;
}

export function endsText({ ends, output }: InstanceEnds): string {
  if (ends.length === 0) return '';
  const lines = ends.map((end) => `  ${localDate(end.at)}: ${end.message}${end.restarts > 0 ? ` (${restartsText(end)})` : ''}\n`);
  const quoted = output === undefined ? '' : `  Output before the last failure:\n${output.replace(/^/gm, '    | ')}\n`;
  return `\nRecent stops:\n${lines.join('')}${quoted}`;
}
