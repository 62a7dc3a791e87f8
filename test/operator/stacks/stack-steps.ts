/** The commands of a round on one stack, and what each must leave. Two services have a volume each. */

export const SERVICES = ['db', 'web'] as const;

interface Version {
  readonly release: string;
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
  /** It must fail, and leave the stack as it was. */
  readonly fails?: true;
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

export function applying({ pool, release }: Omit<StackChoice, 'member'>, ofLastService = {}): Pick<StackStep, 'command' | 'input'> {
  const documents = SERVICES.flatMap((name) => [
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
        'boot.host_shutdown_timeout': '1',
        'placement.label': 'shop',
        'placement.policy': 'together',
        'placement.enforcement': 'required',
        ...(name === SERVICES.at(-1) ? ofLastService : {}),
      },
      devices: { root: { type: 'disk', path: '/', pool }, data: { type: 'disk', path: '/data', pool, source: name } },
    },
  ]);
  return { command: 'apply -f - --set compose.shop', input: documents.map((one) => `--- ${JSON.stringify(one)}`).join('\n') };
}

const isUp = ({ status }: StackState): boolean => status !== 'Down';

export const STACK_STEPS: Record<string, StackStepKind> = {
  'update a stack': {
    choose: ({ release, data, status, schedule }, choice) =>
      status !== 'Down' && {
        ...applying(choice),
        changes: { release: choice.release, status: 'Running', checkpoint: { release, data, status, schedule } },
      },
  },
  'fail the update of a stack': {
    choose: (state, choice) => isUp(state) && { ...applying(choice, { 'security.protection.start': 'true' }), fails: true, changes: {} },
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
  'take a stack down': {
    route: 'DELETE /1.0/x-stacks/{name}',
    choose: (state) =>
      isUp(state) && { command: 'stack down shop', isRepeated: true, changes: { status: 'Down', member: '', checkpoint: undefined } },
  },
  'bring a stack up': {
    choose: (state, choice) =>
      !isUp(state) && { ...applying(choice), isRepeated: true, changes: { release: choice.release, status: 'Running' } },
  },
};
