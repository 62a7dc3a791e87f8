import { type ReactNode, useState } from 'react';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import type { Server } from '@incus/api/server/server.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { changedKeys } from '../../api/config-changes.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useMay, useSession } from '../../api/session.js';
import { KeyFields } from '../../editor/key-fields.js';
import { assignments, incus } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { FormDialog, openDialog } from '../../ui/dialog.js';
import { Notice } from '../../ui/notice.js';

const HINTS: ConfigMap = {
  'ingress.address': '“::” is every address of each server. Without any address, the proxy is off.',
  'ingress.floating_address': 'A free address of the LAN, which moves to a different server after a failure.',
  'ingress.http_port': 'It redirects to HTTPS.',
  'ingress.https_port': '',
  'acme.agree_tos': 'Public names then get certificates by ACME, by default from Let’s Encrypt.',
  'acme.email': 'For the account at that CA.',
};
const FRONT_HINTS: ConfigMap = {
  'ingress.trusted_proxies': 'Addresses and subnets of a tunnel or CDN, separated by commas. They may name the visitor’s address.',
  'ingress.proxy_protocol': 'Instead of the header X-Forwarded-For.',
  'ingress.public_http_port': 'If a router forwards a different port to the HTTP port.',
  'ingress.public_https_port': 'The same for HTTPS. Links and redirects have this port.',
};

/** Undefined unless the user may change it. */
const useServerConfig = (): ConfigMap | undefined => useApi<Server>(useMay()('server', 'can_edit') ? '/1.0' : undefined).data?.config;

export function ProxyButton(): ReactNode {
  const config = useServerConfig();
  return config && ingressSettings(config) && <Button onClick={() => openDialog(<ProxyDialog config={config} />)}>Proxy settings</Button>;
}

/** @param isOff For users who cannot read the server's settings. */
export function ProxyOffNotice({ isOff = false }: { readonly isOff?: boolean | undefined }): ReactNode {
  const config = useServerConfig();
  if (config === undefined ? !isOff : ingressSettings(config) !== undefined) return null;
  return (
    <Notice
      tone="warning"
      action={config && <Button onClick={() => openDialog(<ProxyDialog config={config} />)}>Turn on the proxy</Button>}
    >
      The proxy is off, so no route answers.{config === undefined && ' Ask an administrator to turn it on.'}
    </Notice>
  );
}

function ProxyDialog({ config }: { readonly config: ConfigMap }): ReactNode {
  const { server_clustered: isClustered } = useSession().server.environment;
  const isOff = ingressSettings(config) === undefined;
  const names = Object.keys(HINTS).filter((name) => name !== 'ingress.floating_address' || isClustered || name in config);
  const front = Object.keys(FRONT_HINTS);
  const [value, setValue] = useState<ConfigMap>(isOff ? { ...config, 'ingress.address': '::' } : config);
  const changes = changedKeys(config, Object.fromEntries([...names, ...front].map((name) => [name, value[name] ?? ''])));
  return (
    <FormDialog
      title={isOff ? 'Turn on the proxy' : 'Proxy settings'}
      submitLabel={isOff ? 'Turn on' : 'Save'}
      isWide
      isIncomplete={Object.keys(changes).length === 0}
      command={incus('config', 'set', assignments(changes))}
      onSubmit={() => request('PATCH', '/1.0', { config: changes })}
    >
      <p>The proxy serves the routes of all projects, to all who reach these addresses.</p>
      <KeyFields source={{ entity: 'server' }} names={names} hints={HINTS} value={value} onChange={setValue} />
      <details className="route-more" open={front.some((name) => name in config) || undefined}>
        <summary>Behind a router, a tunnel or a CDN</summary>
        <KeyFields source={{ entity: 'server' }} names={front} hints={FRONT_HINTS} value={value} onChange={setValue} />
      </details>
    </FormDialog>
  );
}
