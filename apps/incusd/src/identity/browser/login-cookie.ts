import type { IncomingMessage } from 'node:http';
import { cookiesOf } from '../oidc/login-cookies.js';

/** Browsers share cookies between the ports of a host, so the name ends with the port. */
const PREFIX = '__Host-incus_login_';

/** @param site Where the browser reaches the server. @param maxAgeS 0 removes the cookie. */
export const loginCookie = (site: URL, secret: string, maxAgeS: number): string =>
  `${PREFIX}${site.port || '443'}=${secret}; Path=/; Max-Age=${maxAgeS}; HttpOnly; Secure; SameSite=Strict`;

/** The secrets of all ports: members of one cluster may share a host. */
export const cookieSecretsOf = (request: IncomingMessage): string[] =>
  [...cookiesOf(request)].filter(([name]) => name.startsWith(PREFIX)).map(([, secret]) => secret);
