import type { IncomingMessage } from 'node:http';
import { cookiesOf } from '../oidc/login-cookies.js';

/** Browsers share cookies between the ports of a host, so the name ends with the port. */
const PREFIX = '__Host-incus_login_';

/** For a login that lasts while it is used. Browsers keep no cookie for longer. */
export const LASTING_COOKIE_S = 400 * 86_400;

type Cookie = readonly [name: string, secret: string];

export const cookieHeader = ([name, secret]: Cookie, maxAgeS: number): string =>
  `${name}=${secret}; Path=/; Max-Age=${maxAgeS}; HttpOnly; Secure; SameSite=Strict`;

/** @param site Where the browser reaches the server. @param maxAgeS 0 removes the cookie. */
export const loginCookie = (site: URL, secret: string, maxAgeS: number): string =>
  cookieHeader([`${PREFIX}${site.port || '443'}`, secret], maxAgeS);

/** Those of all ports: members of one cluster may share a host. */
export const loginCookiesOf = (request: IncomingMessage): Cookie[] => [...cookiesOf(request)].filter(([name]) => name.startsWith(PREFIX));
