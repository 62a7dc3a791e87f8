import type { Route } from '@incus/api/ingress/route.js';
import { quote } from '@incus/api/values/go-text.js';
import { link } from '../../../core/access/caller.js';
import type { CertificateTrouble, RouteFacts } from '../facts/route-facts.js';
import { type Check, counted, type Finding, incus, onHost, READ_LOG } from './check.js';

const CRITICAL_MS = 7 * 86_400_000;
const LIST = 'incus route list --all-projects';

export const routes: Check = ({ routes: facts, nowMs }) =>
  facts === undefined
    ? []
    : [...ofProxies(facts), ...facts.certificates.map((one) => ofCertificate(one, nowMs)), ...(facts.unanswered ?? []).map(ofRequest)];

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
