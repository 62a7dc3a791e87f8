import type { NotificationItem } from '@incus/api/cluster/notification-target.js';
import { clock } from '../../../core/clock.js';
import { truncated } from '../../../core/events/targets/truncated.js';
import { signatureHeaders } from '../../../core/webhook-signature.js';
import type { Channel, Sending } from './channel.js';
import { textOf, titleOf } from './notification-text.js';

/** ntfy turns a message of 4096 bytes into an attachment, or refuses it. */
const NTFY_BYTES = 4000;

/** Chat services such as Slack and Mattermost show the field `text`. */
export const webhook: Channel = (sending) => {
  const { config, secrets, notification, id } = sending;
  // They would read `<!channel>` in a tenant's text as a command.
  const text = textOf(notification).replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
  const body = JSON.stringify({ type: 'notification', timestamp: clock.timestamp(), text, data: notification });
  const key = secrets['signing_key'];
  return post(sending, config['url'] ?? '', body, { 'content-type': 'application/json', ...(key ? signatureHeaders(key, id, body) : {}) });
};

export const ntfy: Channel = (sending) => {
  const { config, notification } = sending;
  const url = new URL(config['url'] ?? '');
  url.searchParams.set('title', titleOf(notification));
  url.searchParams.set('priority', String(Math.max(...notification.items.map(priorityOf))));
  return post(sending, url.href, truncated(textOf(notification), NTFY_BYTES), { 'content-type': 'text/plain; charset=utf-8' });
};

/** 3 is ntfy's default, and 5 its highest. */
const priorityOf = ({ state, severity }: NotificationItem): number =>
  state !== 'firing' && state !== 'event' ? 3 : severity === 'critical' ? 5 : 4;

async function post(sending: Sending, url: string, body: string, headers: Readonly<Record<string, string>>): Promise<string> {
  const { client, signal } = sending;
  const { status } = await client.call(url, { method: 'POST', headers: { ...headers, ...loginOf(sending) }, body, signal });
  if (status >= 300) throw new Error(`the server answered with status ${status}`);
  return '';
}

function loginOf({ config: { username }, secrets: { password, token } }: Sending): Record<string, string> {
  if (token !== undefined) return { authorization: `Bearer ${token}` };
  return username === undefined ? {} : { authorization: `Basic ${Buffer.from(`${username}:${password}`).toString('base64')}` };
}
