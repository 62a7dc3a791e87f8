/** The commands of a round on one stack, and what each must leave. Two services have a volume each. */
import { query } from '../query.js';
import { POOLS, REPOSITORY } from '../world.js';

export const SERVICES = ['db', 'web'] as const;

interface Version {
  readonly release: string;
  /** The stored Compose file. Empty without one. */
  readonly file: string;
  /** The marker of each volume. */
  readonly data: readonly string[];
}

export interface StackState extends Version {
  readonly status: string;
  /** Of its services. Empty while it is down, and as a prediction for any one member. */
  readonly member: string;
  /** `snapshots.schedule`, which is set by hand. */
  readonly schedule: string;
  /** What a rollback returns to. */
  readonly checkpoint: Omit<StackState, 'checkpoint' | 'member'> | undefined;
}

export interface StackStep {
  readonly command: string;
  readonly input?: string;
  /** It must fail with such an error, and leave the stack as it was. */
  readonly fails?: RegExp;
  /** Commands that must succeed around it. No member is killed in such a step. */
  readonly before?: readonly string[];
  readonly after?: readonly string[];
  /** It changes the services one by one, so the manual says to run it again after a failure. */
  readonly isRepeated?: true;
  readonly changes: Partial<StackState>;
}

export interface StackChoice {
  readonly pool: string;
  /** No step has used it before. */
  readonly release: string;
  /** Not that of the stack. */
  readonly member: string;
}

interface StackStepKind {
  /** As in `openapi.json`. */
  readonly route?: string;
  /** @returns False if the state has no use for it. */
  readonly choose: (state: StackState, choice: StackChoice) => StackStep | false;
}

const ACTION = 'POST /1.0/x-stacks/{name}';

function documentsOf({ pool, release }: Omit<StackChoice, 'member'>, ofLastService = {}) {
  return SERVICES.flatMap((name) => [
    { kind: 'volume', name, pool },
    {
      kind: 'instance',
      name,
      image: 'tiny',
      restart: true,
      config: {
        'user.note': release,
        // It needs a restart.
        'limits.kernel.nofile': release,
        'backups.volumes': 'stack',
        'boot.host_shutdown_timeout': '1',
        'placement.label': 'shop',
        'placement.policy': 'together',
        'placement.enforcement': 'required',
        ...(name === SERVICES.at(-1) ? ofLastService : {}),
      },
      devices: { root: { type: 'disk', path: '/', pool }, data: { type: 'disk', path: '/data', pool, source: name } },
    },
  ]);
}

export function applying(choice: Omit<StackChoice, 'member'>, ofLastService = {}): Pick<StackStep, 'command' | 'input'> {
  const documents = documentsOf(choice, ofLastService);
  return { command: 'apply -f - --stack compose.shop', input: documents.map((one) => `--- ${JSON.stringify(one)}`).join('\n') };
}

/** The server does not read the file. */
function applyingWithFile(choice: StackChoice, text: string): string {
  const ofService = { state: 'running', source: { type: 'image', alias: 'tiny' } };
  const objects = documentsOf(choice).map((one) => (one.kind === 'instance' ? { ...one, ...ofService } : one));
  return query('POST', '/1.0/x-apply', {
    set: 'compose.shop',
    merge: true,
    objects,
    source: { compose: [{ name: 'compose.yaml', text }] },
  });
}

const updated = (
  { member: _member, checkpoint: _former, ...checkpoint }: StackState,
  release: string,
  file: string,
): Partial<StackState> => ({
  release,
  file,
  status: 'Running',
  checkpoint,
});

const isUp = ({ status }: StackState): boolean => status !== 'Down';

export const STACK_STEPS: Record<string, StackStepKind> = {
  'update a stack': {
    choose: (state, choice) => isUp(state) && { ...applying(choice), changes: updated(state, choice.release, '') },
  },
  'update a stack and store its file': {
    choose(state, choice) {
      const file = `# ${choice.release}`;
      return isUp(state) && { command: applyingWithFile(choice, file), changes: updated(state, choice.release, file) };
    },
  },
  'apply a stack whose volume has moved': {
    choose(state, choice) {
      const home = `${choice.pool}/db`;
      const away = `${POOLS.find((pool) => pool !== choice.pool)}/db`;
      return (
        isUp(state) && {
          ...applying(choice),
          before: ['stack stop shop', `storage volume move ${home} ${away} --destination-target ${state.member}`],
          fails: /It would be empty/,
          after: [`storage volume move ${away} ${home} --target ${state.member}`],
          changes: { status: 'Stopped' },
        }
      );
    },
  },
  'start a stack with a renamed service': {
    choose: (state) =>
      isUp(state) && {
        before: ['stack stop shop', 'rename web site'],
        command: 'stack start shop',
        // The first fails for a stopped instance.
        after: ['stop db site --force', 'rename site web'],
        changes: { status: 'Stopped' },
      },
  },
  'start a stack beside the copy of a service': {
    choose: (state) =>
      isUp(state) && {
        before: [`copy web spare --instance-only --stateless --target ${state.member}`],
        command: 'stack start shop',
        // It fails for a running instance.
        after: ['delete spare'],
        changes: { status: 'Running' },
      },
  },
  'fail the update of a stack': {
    choose: (state, choice) =>
      isUp(state) && { ...applying(choice, { 'security.protection.start': 'true' }), fails: /protect/i, changes: {} },
  },
  'roll back a stack': {
    route: ACTION,
    choose: ({ checkpoint }) =>
      checkpoint !== undefined && { command: 'stack rollback shop --yes', changes: { ...checkpoint, checkpoint: undefined } },
  },
  'move a stack': {
    route: ACTION,
    choose: (state, { member }) => isUp(state) && { command: `stack move shop --target ${member}`, changes: { member } },
  },
  'stop or start a stack': {
    route: ACTION,
    choose: ({ status }) =>
      status !== 'Down' && {
        command: `stack ${status === 'Running' ? 'stop' : 'start'} shop`,
        isRepeated: true,
        changes: { status: status === 'Running' ? 'Stopped' : 'Running' },
      },
  },
  'schedule the snapshots of a service': {
    choose(state) {
      // It never comes due.
      const schedule = state.schedule === '' ? '@never' : '';
      return isUp(state) && { command: `config set ${SERVICES[0]} snapshots.schedule=${schedule}`, changes: { schedule } };
    },
  },
  'set a key of a stack': {
    route: 'PATCH /1.0/x-stacks/{name}',
    choose: (state) => isUp(state) && { command: 'stack set shop replication.max_age=1h', changes: {} },
  },
  'restore a stack from its backup': {
    route: 'POST /1.0/x-stacks',
    choose: (state, { member }) =>
      isUp(state) && {
        before: [`backup create ${REPOSITORY} --stack shop`, 'stack down shop --volumes --yes'],
        command: `backup restore ${REPOSITORY} --stack shop --start --target ${member}`,
        changes: { member, status: 'Running', checkpoint: undefined },
      },
  },
  'take a stack down': {
    route: 'DELETE /1.0/x-stacks/{name}',
    choose: (state) =>
      isUp(state) && { command: 'stack down shop', isRepeated: true, changes: { status: 'Down', member: '', checkpoint: undefined } },
  },
  'bring a stack up': {
    choose: (state, choice) =>
      !isUp(state) && { ...applying(choice), isRepeated: true, changes: { release: choice.release, file: '', status: 'Running' } },
  },
};
