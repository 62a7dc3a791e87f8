import { once } from 'node:events';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { parseHostPort } from '@incus/base/host-port.js';
import { listItems } from '@incus/api/values/go-text.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import type { Channel } from './channel.js';
import { textOf, titleOf } from './notification-text.js';
import type * as Smtp from './smtp.js';
import { greetingName } from './greeting.js';

const DEFAULT_PORTS: Readonly<Record<string, number>> = { starttls: 587, implicit: 465, none: 25 };

/** The build puts nodemailer into a file beside the daemon. The module's name is a variable, so that the bundler leaves it out. */
async function loadSmtp(module = './smtp.js'): Promise<typeof Smtp> {
  const bundle = fileURLToPath(new URL('./incusd-smtp.cjs', import.meta.url));
  const loaded: unknown = existsSync(bundle) ? createRequire(import.meta.url)(bundle) : await import(module);
  return loaded as typeof Smtp;
}

export const email: Channel = async ({ config, secrets, notification, hostName, signal }) => {
  const { server = '', tls = 'starttls', ca_cert: authority, username: user, from = '', to = '' } = config;
  const login = user === undefined ? undefined : { user, pass: secrets['password'] ?? '' };
  const name = config['helo'] ?? greetingName(hostName, from);
  const mail = { from, to: listItems(to), subject: titleOf(notification), text: textOf(notification) };
  const { sendMail } = await loadSmtp();
  signal.throwIfAborted();
  const ended = new AbortController();
  try {
    // nodemailer cannot be cancelled. Its own time limits end the connection.
    const refused = await Promise.race([
      sendMail({ ...parseHostPort(server, DEFAULT_PORTS[tls]), tls, name, authority, login }, mail),
      once(signal, 'abort', { signal: ended.signal }).then(() => Promise.reject(signal.reason as Error)),
    ]);
    return refused.length === 0 ? '' : `the mail server has refused ${refused.join(', ')}`;
  } finally {
    ended.abort();
  }
};
