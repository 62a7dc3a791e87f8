import type { ReactNode } from 'react';
import type { Route, RouteCheck } from '@incus/api/ingress/route.js';
import { appendQuery } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { forConsole } from '../../text/messages.js';
import { CodeBlock } from '../../ui/command.js';
import { Dialog } from '../../ui/dialog.js';
import { Loaded } from '../../ui/notice.js';
import { RemedyActions } from '../../ui/remedy-actions.js';
import { Facts } from '../../ui/values.js';
import { CheckStatus } from './route-values.js';

/** Each reading sends a request to the backend. */
const CHECK_MS = 5000;

export function RouteChecks({ name, project }: Pick<Route, 'name' | 'project'>): ReactNode {
  return (
    <Dialog title={name} isWide>
      <Loaded query={useApi<Route[]>(appendQuery('/1.0/x-routes', { project, route: name }), { everyMs: CHECK_MS })}>
        {(routes) => {
          const checks = routes.find((route) => route.name === name)?.checks;
          if (checks === undefined) return <p>This route was removed.</p>;
          const facts = {
            Proxy: <Check {...checks.proxy} />,
            DNS: <Check {...checks.dns} />,
            Certificate: <Check {...checks.certificate} />,
            Backend: <Check {...checks.backend} />,
            Request: checks.request && <Check {...checks.request} />,
          };
          return <Facts facts={facts} />;
        }}
      </Loaded>
    </Dialog>
  );
}

function Check({ status, message, x_actions: actions = [] }: RouteCheck): ReactNode {
  const advice = actions.filter(({ request, entity_url }) => request === undefined && entity_url === undefined);
  return (
    <>
      <CheckStatus status={status} />
      <p>{forConsole(message)}</p>
      {advice.map(({ label, command }) => (
        <div key={label}>
          <p className="muted">{label}.</p>
          {command && <CodeBlock text={command} label="Copy the command" />}
        </div>
      ))}
      <RemedyActions actions={actions} isInForm />
    </>
  );
}
