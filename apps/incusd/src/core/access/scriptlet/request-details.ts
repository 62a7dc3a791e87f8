import { X509Certificate } from 'node:crypto';
import { Fault } from '@incus/base/fault.js';
import { certificateExists, getCertificate } from '@incus/db/repositories/access/certificates.repository.js';
import type { View } from '@incus/db/store/store.js';
import { fromData, type Value } from '@incus/scheduler/starlark/values.js';
import type { Caller } from '../caller.js';
import type { LoginDetails } from '../engines.js';

export type ScriptletRequest = Pick<Caller, 'requestor' | 'project' | 'allProjects'>;

/**
 * The argument `details` of `authorize`, with the field names of Incus.
 * @param login Its certificate is used for a client that the CA vouches for and the trust store does not have.
 * @throws Fault `forbidden` for an OIDC user whose claims are unknown: a rule that denies by a claim would let them pass
 */
export function requestDetails(view: View, { requestor, project, allProjects }: ScriptletRequest, login: LoginDetails): Value {
  const { username, protocol } = requestor;
  const claims = protocol === 'oidc' ? login.claims : {};
  if (claims === undefined) throw new Fault('forbidden', 'The member that forwarded the request did not send the OIDC claims');
  const stored = protocol === 'tls' && certificateExists(view, username) ? getCertificate(view, username) : undefined;
  const certificate = stored?.certificate ?? login.certificate;
  const details = {
    Username: username,
    Protocol: protocol,
    IsAllProjectsRequest: allProjects,
    ProjectName: project,
    Claims: Object.fromEntries(Object.entries(claims).filter(([, value]) => value !== undefined)),
    Chain: certificate === undefined ? [] : [dissected(new X509Certificate(certificate))],
    Certificate: stored && {
      ...{ name: stored.name, type: stored.type, restricted: stored.restricted, projects: stored.projects },
      ...{ certificate: stored.certificate, description: stored.description },
    },
  };
  return fromData(details, ([field]) => field === 'Claims');
}

/** The fields of Go's `x509.Certificate` that name its holder and issuer. */
function dissected(certificate: X509Certificate): object {
  const { subject, issuer } = certificate.toLegacyObject();
  return {
    Subject: nameOf(subject),
    Issuer: nameOf(issuer),
    DNSNames: alternativeNames(certificate, 'DNS'),
    EmailAddresses: alternativeNames(certificate, 'email'),
    IsCA: certificate.ca,
  };
}

function nameOf(attributes: object | undefined): object {
  const all = (type: string): string[] => [(attributes as Readonly<Record<string, string | string[]>> | undefined)?.[type] ?? []].flat();
  return {
    ...{ CommonName: all('CN').at(-1) ?? '', SerialNumber: all('serialNumber').at(-1) ?? '' },
    ...{ Organization: all('O'), OrganizationalUnit: all('OU'), Country: all('C'), Province: all('ST'), Locality: all('L') },
  };
}

/** Node writes a name with special characters as a JSON string, in which commas are escaped. */
const alternativeNames = ({ subjectAltName = '' }: X509Certificate, type: string): string[] =>
  subjectAltName
    .split(', ')
    .filter((entry) => entry.startsWith(`${type}:`))
    .map((entry) => entry.slice(type.length + 1))
    .map((name) => (name.startsWith('"') ? (JSON.parse(name) as string) : name));
