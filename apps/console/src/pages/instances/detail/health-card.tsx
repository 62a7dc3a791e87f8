import { Pencil } from 'lucide-react';
import type { ReactNode } from 'react';
import { type HealthProbe, healthCheckOf } from '@incus/api/instances/health-check.js';
import type { InstanceHealth } from '@incus/api/instances/instance-state.js';
import { Button } from '../../../ui/button.js';
import { openDialog } from '../../../ui/dialog.js';
import { Card } from '../../../ui/page.js';
import { Facts, Status, Time } from '../../../ui/values.js';
import { HEALTH_NAMES } from '../health.js';
import { InstanceKeysDialog } from './instance-keys.js';
import type { TabProps } from './tab.js';

const HINTS = {
  'healthcheck.http': 'Such as 8080/healthz.',
  'healthcheck.tcp': 'It must accept a connection.',
  'healthcheck.command': 'A line for the shell, which must exit with 0.',
  'healthcheck.interval': 'Such as 10s or 2m.',
  'healthcheck.timeout': '',
  'healthcheck.start_period': 'Failures do not count for this long after a start.',
  'healthcheck.retries': '',
  'healthcheck.restart': '',
  'healthcheck.disabled': 'Also one from a profile or the image.',
};

const probeName = (probe: HealthProbe): string =>
  probe.kind === 'command' ? 'A command' : probe.kind === 'http' ? `HTTP ${probe.port}${probe.path}` : `TCP ${probe.port}`;

export function HealthCard({ instance, may, health }: TabProps & { readonly health: InstanceHealth | undefined }): ReactNode {
  const check = healthCheckOf(instance.expanded_config ?? {});
  const last = health?.last_check ?? undefined;
  const dialog = <InstanceKeysDialog title={`Health check of ${instance.name}`} instance={instance} hints={HINTS} />;
  const edit = may('instance', 'can_edit') && (
    <Button isSmall icon={Pencil} aria-label="Edit health check" onClick={() => openDialog(dialog)}>
      Edit
    </Button>
  );
  const facts = {
    Status: health && <Status status={HEALTH_NAMES[health.status]} />,
    Since: health && <Time value={health.since} />,
    Checks: check?.probes.map(probeName).join(', '),
    'Failures in a row': health !== undefined && health.failures > 0 && health.failures,
    'Last check': last && `${last.passed ? 'Passed' : 'Failed'}: ${last.message}`,
    Output: last !== undefined && last.output !== '' && <pre className="check-output">{last.output}</pre>,
  };
  return (
    <Card title="Health check" actions={edit}>
      {check || health ? <Facts facts={facts} /> : <p className="muted">The server does not check whether its service works.</p>}
    </Card>
  );
}
