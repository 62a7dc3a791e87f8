/** The upgrade steps that close a way into the server. */
import { X509Certificate } from 'node:crypto';
import { wayToRoot } from '@incus/api/projects/ways-to-root.js';
import { openFgaSettings } from '@incus/api/server/openfga-settings.js';
import { oidcFallsBackToGroups } from '@incus/api/server/route-settings.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { judgeCertificate } from '@incus/client/certificate-verdict.js';
import type { ServerFacts } from './server-facts.js';

export const openSso = ({ config }: ServerFacts): string[] =>
  oidcFallsBackToGroups(new ServerConfigValues(config)) ? [`the accounts of ${config['oidc.issuer']}`] : [];

export function openFgaStore({ config }: ServerFacts): string[] {
  const settings = openFgaSettings(new ServerConfigValues(config));
  return settings === undefined ? [] : [`the OpenFGA store ${settings.store}`];
}

export const refusedCertificates = ({ certificates }: ServerFacts): string[] =>
  certificates
    .filter(({ type }) => type !== 'server')
    .flatMap(({ name, certificate }) => {
      const problem = judgeCertificate(new X509Certificate(certificate), { purpose: 'client' })(Date.now());
      return problem === undefined ? [] : `client ${name}: the ${problem}`;
    });

export const restrictedClients = ({ certificates }: ServerFacts): string[] =>
  certificates.filter(({ type, restricted }) => type === 'client' && restricted).map(({ name }) => `client ${name}`);

/** A join token has always had an end. */
export const endlessTokens = ({ runningOperations }: ServerFacts): string[] =>
  runningOperations.flatMap(({ class: kind, metadata }) => {
    const { request, expiresAt } = (metadata ?? {}) as { request?: { name?: string }; expiresAt?: string };
    return kind === 'token' && request !== undefined && expiresAt === undefined ? `token ${request.name}` : [];
  });

export function rootRoles({ groups, projects }: ServerFacts): string[] {
  const configs = new Map(projects.map(({ name, config }) => [name, config]));
  return groups.flatMap(({ name, roles }) =>
    roles.flatMap((role) => {
      const way = wayToRoot(role, configs.get(role.project));
      return way === undefined ? [] : `group ${name}: ${way}`;
    }),
  );
}
