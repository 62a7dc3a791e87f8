import { AUTHORIZATION_KEY, serverConfigKey } from '@incus/api/server/server-config-keys.js';
import { oidcFallsBackToGroups } from '@incus/api/server/route-settings.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { removalNote } from '@incus/api/values/removed-keys.js';
import type { Connection } from '../../sqlite/connection.js';
import type { SourceDatabase } from '../source-database.js';
import { otherIdentities, usedAuthGroups } from '../source-certificates.js';
import { change, type Finding, obstacle } from '../finding.js';
import type { SourceFacts } from '../source-facts.js';

type Config = ReadonlyMap<string, string>;

/** Why an authorization scriptlet cannot run here; undefined if it can. */
export type ScriptletCheck = (source: string) => string | undefined;

const OIDC_ROUTE = 'authorization.client.oidc';
const UNSET = 'Unset it on the source, and give roles with "incus auth" afterwards';

const configOf = (taken: Connection): Config =>
  new Map(taken.all<{ key: string; value: string }>('SELECT key, value FROM config').map(({ key, value }) => [key, value]));
const aboutKey = (key: string): string => `server configuration key "${key}"`;

/**
 * A takeover never widens access. Each rule of the source about who may do what is carried over, or is an obstacle.
 * Runs before unknown keys are removed.
 */
export function carryAccessRules(taken: Connection, source: SourceDatabase, kind: SourceFacts['kind'], check: ScriptletCheck): Finding[] {
  const config = configOf(taken);
  return [
    ...unknownRules(config, kind),
    ...scriptletFindings(taken, config, check),
    ...identityFindings(source, config),
    ...loginFindings(config),
  ];
}

function unknownRules(config: Config, kind: SourceFacts['kind']): Finding[] {
  return [...config].flatMap(([key, value]) => {
    if (key === 'rbac.api.url' || key === 'candid.api.url')
      return [obstacle(aboutKey(key), `limits access, and is not available here${removalNote('server', key)}`, UNSET)];
    if (key === 'openfga.api.url' && kind === 'lxd')
      return [obstacle(aboutKey(key), "names an OpenFGA store with LXD's model, which differs from that of Incus", UNSET)];
    if (!key.startsWith('authorization.')) return [];
    // The keys mean the same here, or allow less: a route to an authorizer that is not configured denies.
    const rule = serverConfigKey(key);
    if (rule === undefined) return [obstacle(aboutKey(key), 'is about access, and is unknown here', UNSET)];
    const error = rule.check(value);
    return error === undefined ? [] : [obstacle(aboutKey(key), `is about access, and is invalid here: ${error}`, UNSET)];
  });
}

function scriptletFindings(taken: Connection, config: Config, check: ScriptletCheck): Finding[] {
  const source = config.get(AUTHORIZATION_KEY);
  if (source === undefined) return [];
  const error = check(source);
  if (error !== undefined) return [obstacle(aboutKey(AUTHORIZATION_KEY), `cannot run here: ${error}`, 'Change it on the source')];
  const hasRestricted = taken.get('SELECT 1 FROM certificates WHERE restricted = 1') !== undefined;
  const narrower = hasRestricted ? ', and restricted certificates stay limited to their projects whatever it allows' : '';
  return [change(aboutKey(AUTHORIZATION_KEY), `applies here to every remote client without a different route${narrower}`)];
}

function identityFindings(source: SourceDatabase, config: Config): Finding[] {
  const groups = usedAuthGroups(source).map((name) =>
    obstacle(
      `authorization group "${name}"`,
      'has members, and its permissions are not taken over',
      'Delete it on the source, and create it again with "incus auth" afterwards',
    ),
  );
  const people = otherIdentities(source).join(', ');
  if (people === '') return groups;
  // A certificate of the CA that leaves the trust store has full access.
  if (isTrue(config.get('core.trust_ca_certificates')))
    return [
      ...groups,
      obstacle(aboutKey('core.trust_ca_certificates'), `could give full access to ${people}, who are not taken over`, UNSET),
    ];
  return [...groups, change(`logins of ${people}`, 'are not taken over', 'Give them roles with "incus auth" afterwards')];
}

/** On the source, every account of the issuer may have been an administrator. */
function loginFindings(config: Config): Finding[] {
  if (!oidcFallsBackToGroups(new ServerConfigValues(Object.fromEntries(config)))) return [];
  const remedy = config.has(AUTHORIZATION_KEY) ? `Set ${OIDC_ROUTE}=scriptlet afterwards` : 'Create groups with "incus auth" afterwards';
  return [change('users of OpenID Connect', 'have no rights until they are in a group', remedy)];
}
