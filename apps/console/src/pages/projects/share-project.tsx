import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import type { SharePlan, SharesPost } from '@incus/api/access/sharing.js';
import type { ApplyOutcome } from '@incus/api/server/apply.js';
import { notify } from '../../api/notifications.js';
import { request } from '../../api/requests.js';
import { flag, incus, withoutEmpty } from '../../text/commands.js';
import { FormDialog } from '../../ui/dialog.js';
import { TextField } from '../../ui/fields.js';
import { FlagChoice } from '../../ui/flag-choice.js';
import { Loading, Notice, Problem } from '../../ui/notice.js';
import { useSettled } from '../../ui/use-settled.js';
import { showInvitation } from './invitation.js';

const URL = '/1.0/x-shares';

/** By the flag of the command. */
const FIELDS = {
  instances: { key: 'limits.instances', label: 'Instances' },
  cpu: { key: 'limits.cpu', label: 'CPUs' },
  memory: { key: 'limits.memory', label: 'Memory' },
  disk: { key: 'limits.disk', label: 'Disk' },
  domain: { key: 'restricted.ingress.domains', label: 'Domains for routes' },
  repository: { key: 'restricted.backups.repositories', label: 'Backup repositories' },
} as const;
type FieldName = keyof typeof FIELDS;
const NAMES = Object.keys(FIELDS) as FieldName[];

/** `incus project share`. @param project Undefined: the user names it. */
export function ShareProject({ project }: { readonly project?: string }): ReactNode {
  const [typedProject, setProject] = useState(project ?? '');
  const [name, setName] = useState('');
  const [pool, setPool] = useState('');
  const [values, setValues] = useState<Partial<Record<FieldName, string>>>({});
  const [knownUser, setKnownUser] = useState<string>();
  const isSamePerson = knownUser === name.trim();
  const config = withoutEmpty(Object.fromEntries(NAMES.map((one) => [FIELDS[one].key, values[one]?.trim()])));
  const post: SharesPost = {
    project: typedProject.trim(),
    name: name.trim(),
    config,
    pool: pool.trim(),
    network: '',
    existing_user: isSamePerson,
  };
  const asked = useSettled(post.project && post.name && JSON.stringify(post), 400);
  const plan = useQuery({
    queryKey: ['plans', URL, asked],
    queryFn: () => request<SharePlan>('POST', `${URL}/x-plan`, JSON.parse(asked)),
    enabled: asked !== '',
    gcTime: 0,
  });
  const field = (one: FieldName, hint?: string): ReactNode => (
    <TextField
      label={FIELDS[one].label}
      hint={hint}
      value={values[one] ?? ''}
      onChange={(value) => setValues({ ...values, [one]: value })}
    />
  );
  const flags = [...NAMES.map((one) => flag(one, config[FIELDS[one].key])), flag('storage', post.pool)];
  return (
    <FormDialog
      title={project === undefined ? 'Share a project' : `Share ${project}`}
      submitLabel="Share"
      isWide
      isIncomplete={!plan.isSuccess || asked !== JSON.stringify(post)}
      command={incus('project', 'share', post.project || 'PROJECT', post.name || 'NAME', flags, isSamePerson && '--existing-user')}
      onSubmit={async (onProgress) => {
        const isNew = plan.data?.is_new === true;
        const { metadata } = await request<{ metadata: ApplyOutcome | null }>('POST', URL, post, { onProgress });
        for (const note of metadata?.notes ?? []) notify(note, 'warning');
        if (isNew) await showInvitation(post.project, post.name);
      }}
    >
      <p>The colleague can run instances and stacks in this project, and cannot become root on the server.</p>
      <div className="field-row">
        {project === undefined && (
          <TextField label="Project" hint="A new or an existing one." value={typedProject} onChange={setProject} required autoFocus />
        )}
        <TextField
          label="Colleague"
          hint="A short name, such as ann."
          value={name}
          onChange={setName}
          required
          autoFocus={project !== undefined}
        />
      </div>
      <div className="field-row">
        {field('instances')}
        {field('cpu')}
        {field('memory')}
        {field('disk', 'A size, or none.')}
      </div>
      <div className="field-row">
        {field('domain', 'Such as team.example.com, separated by commas.')}
        {field('repository', 'Separated by commas.')}
        <TextField label="Storage pool" value={pool} onChange={setPool} />
      </div>
      <p className="hint">An empty field keeps the value of the project, or gets the default in the plan.</p>
      {plan.isLoading && <Loading />}
      <Problem error={plan.error} />
      <FlagChoice
        flag="--existing-user"
        label={`This is the same person as the existing user ${post.name}`}
        error={plan.error}
        value={isSamePerson}
        onChange={(isChosen) => setKnownUser(isChosen ? post.name : undefined)}
      />
      {plan.isSuccess && <Plan plan={plan.data} />}
    </FormDialog>
  );
}

function Plan({ plan: { changes, notes } }: { readonly plan: SharePlan }): ReactNode {
  return (
    <>
      <div className="losses harmless" role="group" aria-label="Plan">
        <p>{changes.length === 0 ? 'There is nothing to change.' : 'The server will:'}</p>
        <ul>
          {changes.map((change) => (
            <li key={change}>{change}</li>
          ))}
        </ul>
      </div>
      {notes.length > 0 && <Notice>{notes.join('. ')}.</Notice>}
    </>
  );
}
