import { type FormEvent, type ReactNode, useState } from 'react';
import type { Profile } from '@incus/api/projects/profile.js';
import type { Project } from '@incus/api/projects/project.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { path } from '@incus/client/calls.js';
import { useNavigate, useSearchParameter } from '../../../api/location.js';
import { notifyOfError } from '../../../api/notifications.js';
import { useApi } from '../../../api/queries.js';
import { useAction } from '../../../api/requests.js';
import { useMay, useProjectUrl, useSession } from '../../../api/session.js';
import { usePoolNames } from '../../../api/volumes.js';
import { choiceName, choiceOf } from '../../../editor/hardware/network-choice.js';
import { typeName } from '../../../text/format.js';
import { spaced } from '../../../text/quantities.js';
import { startTask, type TaskContext } from '../../../tray/tasks.js';
import { Button, ButtonLink } from '../../../ui/button.js';
import { EqualCommand } from '../../../ui/command.js';
import { Checkbox } from '../../../ui/fields.js';
import { Notice, Problem } from '../../../ui/notice.js';
import { Card, Page } from '../../../ui/page.js';
import { Facts } from '../../../ui/values.js';
import { instancePage, POWER, power } from '../power.js';
import { CloudInit, type Inherited, Resources, Source } from './create-cards.js';
import { createInstance } from './create-instance.js';
import { commandsOf, type Draft, EMPTY_DRAFT, isoFilesOf, memberOfIsos, nicOf, overriddenBy, poolOf, requestOf } from './draft.js';
import { PlacementReasons, planPlacement, usePlacement } from './placement.js';
import { Sandbox, sandboxFacts } from './sandbox-card.js';
import { QuotasLeft } from '../../../ui/quotas-left.js';

/** `?image=FINGERPRINT&type=virtual-machine` chooses an image of this server. */
export function CreatePage(): ReactNode {
  const { project, server } = useSession();
  const [inProject, navigate] = [useProjectUrl(), useNavigate()];
  const [type] = useSearchParameter('type');
  const [draft, setDraft] = useState<Draft>({ ...EMPTY_DRAFT, origin: type === 'virtual-machine' ? 'vm' : 'container' });
  const onChange = (change: Partial<Draft>): void => setDraft((current) => ({ ...current, ...change }));
  const profiles = useApi<Profile[]>(inProject('/1.0/profiles', { recursion: 1, 'x-without-users': true })).data ?? [];
  const pools = usePoolNames();
  const used = draft.profiles.flatMap((name) => profiles.filter((profile) => profile.name === name));
  const inherited: Inherited = {
    config: Object.assign({}, ...used.map(({ config }) => config)),
    devices: Object.assign({}, ...used.map(({ devices }) => devices)),
  };
  const request = requestOf(draft, inherited.devices);
  const target = memberOfIsos(draft) || draft.target;
  const isScheduled = server.environment.server_clustered && (target === '' || target.startsWith('@'));
  // The plan tells how many instances each member has, so it is for administrators only.
  const isPlanned = useMay()('server', 'can_edit') && isScheduled;
  const uploadsIso = isoFilesOf(draft).length > 0;
  // The scheduler cannot know a volume that has yet to be uploaded.
  const planned = uploadsIso ? requestOf({ ...draft, file: undefined, driversFile: undefined }, inherited.devices) : request;
  const rules = useApi<Project>(path`/1.0/projects/${project}`).data?.config ?? {};
  // Without a plan, an ISO goes to the member that serves the page, and its VM must follow if the project allows the choice.
  const mayChoose = !isTrue(rules['restricted']) || rules['restricted.cluster.target'] === 'allow';
  const unplanned = uploadsIso && isScheduled && target === '' && mayChoose ? server.environment.server_name : target;
  const plan = usePlacement(planned, isPlanned ? target : undefined);

  const run = async (task: TaskContext): Promise<void> => {
    const member = uploadsIso && isPlanned ? (await planPlacement(project, target, planned)).member : unplanned;
    const name = await createInstance({ draft, inherited: inherited.devices, project, target: member, onChange, task });
    task.progress('Starting');
    // The instance exists now, so a failed start is reported on its page, where it can be mended.
    if (draft.start)
      await power({ project, name }, POWER.start).catch((error) => notifyOfError(error, `${name} was created, but did not start`));
    const page = instancePage({ project, name }, draft.start && draft.origin === 'iso' ? 'screen' : '');
    task.setLink(page);
    navigate(page);
  };
  const create = useAction(() => startTask({ title: `Create ${draft.name.trim() || 'an instance'}`, run }));
  const submit = (event: FormEvent): void => {
    event.preventDefault();
    if (!create.isBusy) create.run();
  };
  const source = draft.image?.title ?? draft.file?.name ?? draft.iso?.name;
  const nic = nicOf(inherited.devices)?.[1];
  const overridden = overriddenBy(draft, inherited);
  const isVm = draft.origin !== 'container';

  return (
    <Page
      title="Create instance"
      parent={{ title: 'Instances', to: '/instances' }}
      manual={isVm ? 'instances/virtual-machines' : 'start/first-server'}
    >
      {pools?.length === 0 && <NoPool />}
      <form className="with-aside" onSubmit={submit}>
        <fieldset className="stack" disabled={create.isBusy}>
          <Source draft={draft} onChange={onChange} pools={pools ?? []} />
          <Resources
            draft={draft}
            onChange={onChange}
            pools={pools ?? []}
            profiles={profiles.map(({ name }) => name)}
            inherited={inherited}
          />
          {draft.origin !== 'iso' && <CloudInit draft={draft} onChange={onChange} />}
          <Sandbox draft={draft} onChange={onChange} inherited={inherited} rules={rules} />
        </fieldset>
        <div className="aside">
          <Card title="Summary">
            <Facts
              facts={{
                Type: typeName(request.type ?? ''),
                From: source ?? <span className="muted">Not chosen yet</span>,
                CPUs: draft.cpus || (inherited.config['limits.cpu'] ?? (isVm ? '1' : 'No limit')),
                Memory: spaced(draft.memory || (inherited.config['limits.memory'] ?? (isVm ? '1GiB' : 'No limit'))),
                Pool: poolOf(draft, inherited.devices),
                Network: choiceName(draft.network || choiceOf(nic)) || 'None',
                ...sandboxFacts(draft, inherited, rules),
                Member: !isPlanned && server.environment.server_clustered && (target || 'Chosen by the cluster'),
              }}
            />
            <QuotasLeft resources={['instances', `${request.type}s`]} />
            {isPlanned && <PlacementReasons plan={plan} />}
            {overridden.length > 0 && <Notice tone="warning">It will not get these from its profiles: {overridden.join(', ')}.</Notice>}
            <Checkbox label="Start it" value={draft.start} onChange={(start) => onChange({ start })} />
            <Problem error={create.error} />
            <Button type="submit" tone="primary" isBusy={create.isBusy} disabled={source === undefined}>
              {draft.start ? 'Create and start' : 'Create'}
            </Button>
            <EqualCommand
              command={commandsOf(draft, inherited.devices, project, uploadsIso && isPlanned ? (plan.data?.member ?? '') : unplanned)}
            />
          </Card>
        </div>
      </form>
    </Page>
  );
}

function NoPool(): ReactNode {
  const setUp = useMay()('server', 'can_edit') && <ButtonLink to="/setup">Set up the server</ButtonLink>;
  return (
    <Notice tone="warning" action={setUp}>
      This server has no storage pool yet, and every instance needs one.
    </Notice>
  );
}
