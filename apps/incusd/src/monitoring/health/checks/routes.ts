import { groupedBy } from '@incus/base/grouped-by.js';
import type { Route, RouteCheck } from '@incus/api/ingress/route.js';
import { quote } from '@incus/api/values/go-text.js';
import { link } from '../../../core/access/caller.js';
import type { CertificateTrouble, RouteFacts } from '../facts/route-facts.js';
import { type Check, counted, type Finding, incus, named, type Note, type Notes, onHost, READ_LOG } from './check.js';

const CRITICAL_MS = 7 * 86_400_000;
const LIST = 'incus route list --all-projects';

type CheckName = keyof Route['checks'];

/** How health reports each check of a route. `own`: {@link routes} has a finding for it. */
const ROUTE_CHECKS: Readonly<Record<CheckName, 'own' | 'finding' | 'note'>> = {
  request: 'own',
  certificate: 'own',
  proxy: 'finding',
  backend: 'finding',
  // Visitors may use a different resolver than the server.
  dns: 'note',
};

interface Problem {
  readonly route: Route;
  readonly check: RouteCheck;
}

const problemsOf = (facts: RouteFacts | undefined, name: CheckName): Problem[] =>
  (facts?.troubled ?? []).flatMap((route) => {
    const check = route.checks[name];
    return check?.status === 'failed' || check?.status === 'warning' ? [{ route, check }] : [];
  });

/** One for the routes that have the same problem, such as a stopped instance. */
function reportsOf(
  facts: RouteFacts | undefined,
  way: 'finding' | 'note',
  isKnown: (name: CheckName, check: RouteCheck) => boolean,
): Note[] {
  const names = (Object.keys(ROUTE_CHECKS) as CheckName[]).filter((name) => ROUTE_CHECKS[name] === way);
  return names.flatMap((name) => {
    const problems = problemsOf(facts, name).filter(({ check }) => !isKnown(name, check));
    return [...groupedBy(problems, ({ route, check }) => `${name === 'proxy' ? '' : route.project} ${check.message}`)].map(
      ([, [{ route, check }, ...more]]): Note => {
        const instance = name === 'proxy' ? undefined : route.backends[0]?.instance;
        const who = `Route ${named(route.name, route.project)}${more.length === 0 ? '' : ` and ${counted(more.length, 'other')}`}`;
        const actions = check.x_actions ?? [];
        return {
          x_code: `route-${name}`,
          ...(instance && { entity_url: link(route.project, 'instances', instance) }),
          message: `${who}: ${check.message}`,
          advice: actions[0]?.label ?? 'Fix the cause, or remove the route',
          commands: [...actions.flatMap(({ command }) => command ?? []), incus('route show', [route.name], { project: route.project })],
        };
      },
    );
  });
}

/** A proxy that has failed, and a firewall that blocks it, have findings of their own. */
export const failedRoutes: Check = ({ routes: facts, warnings }) => {
  const hasProxyFinding = facts !== undefined && ofProxies(facts).length > 0;
  const isKnown = (name: CheckName, check: RouteCheck): boolean =>
    name === 'proxy' && (hasProxyFinding || warnings.some(({ message }) => message === check.message));
  return reportsOf(facts, 'finding', isKnown).map((report) => ({ ...report, severity: 'warning' }));
};

export const routeNotes: Notes = ({ routes: facts }) => reportsOf(facts, 'note', () => false);

export const routes: Check = ({ routes: facts, nowMs }) =>
  facts === undefined
    ? []
    : [
        ...ofProxies(facts),
        ...facts.certificates.map((one) => ofCertificate(one, nowMs)),
        ...problemsOf(facts, 'request').map(({ route }) => ofRequest(route)),
      ];

function ofProxies({ hosts, proxies }: RouteFacts): Finding[] {
  if (proxies === undefined) return hosts === 0 ? [] : [proxyOff(hosts)];
  return proxies
    .filter(({ error, refusedHosts }) => error !== '' || refusedHosts !== '')
    .map(({ member, error, refusedHosts }) => ({
      severity: hosts > 0 && error !== '' ? 'critical' : 'warning',
      member,
      x_code: 'proxy-failed',
      message: `The proxy for routes ${onHost(member)} ${error === '' ? `cannot load the certificate of ${refusedHosts}` : `has failed: ${error}`}`,
      advice: error === '' ? 'Remove or replace the certificate' : 'Fix the cause. The daemon tries again by itself',
      commands: [LIST, READ_LOG],
    }));
}

const proxyOff = (hosts: number): Finding => ({
  severity: 'warning',
  x_code: 'proxy-off',
  message: `Instances have routes for ${counted(hosts, 'host')}, but the proxy is off`,
  advice: 'Turn the proxy on, or remove the routes',
  commands: ['incus config set ingress.address=0.0.0.0', LIST],
});

const ofRequest = ({ name, project, backends: [backend], checks: { request } }: Route): Finding => ({
  severity: 'warning',
  ...(backend?.instance && { entity_url: link(project, 'instances', backend.instance) }),
  x_code: 'route-request',
  message: `Route ${quote(name)} does not serve as it should: ${request?.message}`,
  advice: request?.x_actions?.find(({ command }) => command === undefined)?.label ?? 'Look at its backend, and at its latest requests',
  commands: [incus('route show', [name], { project }), incus('route logs', [name], { project })],
});

const ofCertificate = ({ host, project, instance, check, expiresMs = Infinity }: CertificateTrouble, nowMs: number): Finding => ({
  severity: expiresMs - nowMs < CRITICAL_MS ? 'critical' : 'warning',
  entity_url: link(project, 'instances', instance),
  x_code: 'route-certificate',
  message: `The certificate of ${quote(host)} is not in order: ${check.message}`,
  advice: check.x_actions?.[0]?.label ?? 'Wait for the next order, or upload a certificate',
  commands: [incus('route show', [host], { project })],
});
