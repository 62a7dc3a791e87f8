/** Reads Traefik's middleware `headers`. */
import type { TraefikOptions } from './traefik-options.js';

const CUSTOM = 'customresponseheaders';

/** By option: the header that gets its value. */
const TEXTS: Readonly<Record<string, string>> = {
  contentsecuritypolicy: 'content-security-policy',
  contentsecuritypolicyreportonly: 'content-security-policy-report-only',
  custombrowserxssvalue: 'x-xss-protection',
  customframeoptionsvalue: 'x-frame-options',
  featurepolicy: 'feature-policy',
  permissionspolicy: 'permissions-policy',
  referrerpolicy: 'referrer-policy',
};

const SWITCHES: Readonly<Record<string, readonly [name: string, value: string]>> = {
  browserxssfilter: ['x-xss-protection', '1; mode=block'],
  contenttypenosniff: ['x-content-type-options', 'nosniff'],
  framedeny: ['x-frame-options', 'DENY'],
};

const HSTS = ['stsseconds', 'stsincludesubdomains', 'stspreload', 'forcestsheader'];
/** Every route redirects to HTTPS. */
const TO_HTTPS = ['sslredirect', 'ssltemporaryredirect', 'sslhost'];

/** The others change requests or refuse them, or answer for the backend, as those for CORS do. */
export const unknownHeaderOption = (options: TraefikOptions): string | undefined =>
  options.keys.find(
    (key) =>
      !key.startsWith(`${CUSTOM}.`) &&
      ![...Object.keys(TEXTS), ...Object.keys(SWITCHES), ...HSTS, ...TO_HTTPS].includes(key) &&
      !(key === 'customrequestheaders.x-forwarded-proto' && options.get(key) === 'https'),
  );

function strictTransport(options: TraefikOptions): (readonly [string, string])[] {
  const seconds = Number(options.get('stsseconds'));
  const parts = [
    `max-age=${seconds}`,
    options.isOn('stsincludesubdomains') && 'includeSubDomains',
    options.isOn('stspreload') && 'preload',
  ];
  return seconds > 0 ? [['strict-transport-security', parts.filter(Boolean).join('; ')]] : [];
}

/** Of two with one name, the later counts. An empty value removes the header. */
export function responseHeaders(options: TraefikOptions): (readonly [name: string, value: string])[] {
  const custom = options.below(CUSTOM);
  return [
    ...strictTransport(options),
    ...Object.entries(SWITCHES).flatMap(([key, header]) => (options.isOn(key) ? [header] : [])),
    ...Object.entries(TEXTS).flatMap(([key, name]) => (options.get(key) === '' ? [] : [[name, options.get(key)] as const])),
    ...custom.keys.map((name) => [name, custom.get(name)] as const),
  ];
}
