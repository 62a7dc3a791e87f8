/** Why the services of a stack are down. */
import type { ReactNode } from 'react';
import { type InstanceEnd, restartsText } from '@incus/api/instances/instance-end.js';
import type { Stack, StackService } from '@incus/api/server/stack.js';
import { path } from '@incus/client/calls.js';
import { capitalised } from '../../text/format.js';
import { Link } from '../../ui/link.js';
import { Status, Time } from '../../ui/values.js';
import { EndNotice } from '../objects/end-notice.js';

const isDown = ({ status }: StackService): boolean => ['Stopped', 'Failed', 'Restarting'].includes(status);

export const failureOf = (service: StackService): InstanceEnd | undefined =>
  isDown(service) && service.last_end?.failed === true ? service.last_end : undefined;

export function FailedServices({ stack: { services, project } }: { readonly stack: Stack }): ReactNode {
  return services.map((service) => {
    const { name, instance } = service;
    const end = failureOf(service);
    const subject = <Link to={path`/instances/${instance}`}>{name}</Link>;
    return end && <EndNotice key={instance} instance={{ name: instance, project }} end={end} subject={subject} />;
  });
}

export function ServiceStatus({ service }: { readonly service: StackService }): ReactNode {
  const { status, problem, last_end: end } = service;
  return (
    <>
      <Status status={status} tone={status === 'Failed' || failureOf(service) ? 'bad' : undefined} />
      {problem && <div className="detail-line">{problem}</div>}
      {end && (
        <div className="detail-line">
          {end.reason === 'requested' ? end.message : end.summary}, <Time value={end.at} />
          {end.restarts > 0 && <div>{capitalised(restartsText(end))}</div>}
        </div>
      )}
    </>
  );
}
