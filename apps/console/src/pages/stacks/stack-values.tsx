import { ExternalLink } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Stack, StackService } from '@incus/api/server/stack.js';
import { useMembers, useSession } from '../../api/session.js';
import { None, Status, type Tone } from '../../ui/values.js';
import { publishedPort } from './published-port.js';
import { failureOf } from './service-ends.js';
import './stacks.css';

const TONES: Readonly<Record<Stack['status'], Tone>> = {
  Running: 'good',
  Degraded: 'warning',
  Stopped: 'neutral',
  Down: 'neutral',
  Changing: 'info',
  Interrupted: 'bad',
};

export function StackStatus({ stack: { status, services } }: { readonly stack: Stack }): ReactNode {
  const hasFailed = status === 'Stopped' && services.some(failureOf);
  return hasFailed ? <Status status="Failed" tone="bad" /> : <Status status={status} tone={TONES[status]} />;
}

/** The published ports, as links where a browser can open them. */
export function Ports({ services }: { readonly services: readonly Pick<StackService, 'ports' | 'location'>[] }): ReactNode {
  const members = useMembers();
  // Browsers send cookies to every port of a host, so a tenant's service would get those of SSO.
  const hasCookies = useSession().server.auth_user_method === 'oidc';
  const ports = services.flatMap(({ ports: texts, location: member }) => {
    const address = members.find(({ server_name }) => server_name === member)?.url;
    return texts.map((text) => publishedPort(text, address ? new URL(address).hostname : location.hostname));
  });
  if (ports.length === 0) return <None />;
  return (
    <span className="stack-ports">
      {ports.map(({ label, url }, index) =>
        url === undefined || (hasCookies && new URL(url).hostname === location.hostname) ? (
          <span key={index}>{label}</span>
        ) : (
          <a key={index} href={url} target="_blank" rel="noreferrer">
            {label}
            <ExternalLink aria-hidden />
          </a>
        ),
      )}
    </span>
  );
}
