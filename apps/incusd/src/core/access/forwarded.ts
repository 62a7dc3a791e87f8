/** Headers that tell a member on whose behalf another one asks. Only members are believed. */
export const FORWARDED = {
  address: 'x-incus-forwarded-address',
  username: 'x-incus-forwarded-username',
  protocol: 'x-incus-forwarded-protocol',
  /** The projects a restricted caller is limited to, as a JSON list. */
  projects: 'x-incus-forwarded-projects',
  /** The groups whose roles a caller has, as a JSON list. */
  groups: 'x-incus-forwarded-groups',
  /** Somebody whose rights are in OpenFGA, as a JSON list of one. Members that do not know it see no groups, and refuse. */
  person: 'x-incus-forwarded-openfga-user',
  /** The caller's client certificate, DER in base64. Sent only while there is an authorization scriptlet. */
  certificate: 'x-incus-forwarded-certificate',
  /** The claims of an OIDC login, as a JSON object. Sent only while there is an authorization scriptlet. */
  claims: 'x-incus-forwarded-claims',
} as const;
