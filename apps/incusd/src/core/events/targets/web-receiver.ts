import type { ServiceClient } from '@incus/client/web/service-client.js';
import { EventsRefused } from './event-queue.js';

/** A web server that takes events. */
export interface WebReceiver {
  readonly client: ServiceClient;
  readonly url: string;
  readonly username: string;
  readonly password: string;
}

/** @throws EventsRefused when a retry would not help, Error when the server is down or busy */
export async function postJson(
  { client, url, username, password }: WebReceiver,
  body: string,
  headers: Readonly<Record<string, string>> = {},
): Promise<void> {
  const login: Record<string, string> =
    username === '' && password === '' ? {} : { authorization: `Basic ${Buffer.from(`${username}:${password}`).toString('base64')}` };
  const { status } = await client.call(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json', ...login, ...headers },
    body,
  });
  if (status < 300) return;
  const isTemporary = status === 408 || status === 429 || status >= 500;
  throw new (isTemporary ? Error : EventsRefused)(`it answered ${status}`);
}
