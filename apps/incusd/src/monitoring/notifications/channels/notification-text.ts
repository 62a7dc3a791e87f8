/** A notification as a person reads it. */
import type { Notification, NotificationItem } from '@incus/api/cluster/notification-target.js';
import { truncated } from '../../../core/events/targets/truncated.js';

const TITLE_BYTES = 200;
const LINE_BYTES = 2000;
const ITEMS_SHOWN = 50;

/** Findings quote what tenants write, such as the output of a health check. It must not pass for a further item, or for a command. */
const oneLine = (text: string): string => truncated(text.replace(/[\p{C}\p{Zl}\p{Zp}]+/gu, ' '), LINE_BYTES);

const labelOf = ({ state, severity }: NotificationItem): string =>
  `[${(state === 'firing' || state === 'event' ? severity : state).toUpperCase()}]`;
const headOf = (item: NotificationItem): string =>
  oneLine(`${labelOf(item)} ${item.member === '' ? '' : `${item.member}: `}${item.message}`);

export function titleOf({ sender, items }: Notification): string {
  const [first = ''] = items.map(headOf);
  return `${truncated(first, TITLE_BYTES)} (${items.length > 1 ? `and ${items.length - 1} more, ` : ''}from ${sender})`;
}

export function textOf({ sender, items }: Notification): string {
  const paragraphs = items.slice(0, ITEMS_SHOWN).map((item) => {
    const advice = item.advice === '' ? [] : [`  Fix: ${oneLine(item.advice)}`];
    return [headOf(item), ...advice, ...item.commands.map((command) => `    ${oneLine(command)}`)].join('\n');
  });
  const rest = items.length > ITEMS_SHOWN ? [`${items.length - ITEMS_SHOWN} more are left out.`] : [];
  return `${[...paragraphs, ...rest, `As seen from ${sender}. "incus cluster health" shows the present state.`].join('\n\n')}\n`;
}
