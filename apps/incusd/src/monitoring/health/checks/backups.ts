import { quote } from '@incus/api/values/go-text.js';
import { link } from '../../../core/access/caller.js';
import { hasFailed, type ScheduledJob } from '../facts/backup-facts.js';
import type { ClusterFacts } from '../facts/cluster-facts.js';
import { type Check, duration, type Finding, incus, named } from './check.js';
import { COLLECTION } from '../../../protection/backups/backup-repositories.service.js';
import { type Action, backUp, backUpServer, runDrill, sending } from '../../../protection/status/mending-actions.js';

type Volume = Pick<ScheduledJob, 'project' | 'pool' | 'name' | 'member'>;

/** What differs between the types of jobs. */
interface JobWords {
  readonly title: string;
  readonly url: string;
  readonly run: Action;
}

const repositoryUrl = (name: string): string => link('default', COLLECTION, name);
const volumeUrl = ({ project, pool, name }: Volume): string => link(project, 'storage-pools', pool, 'volumes', 'custom', name);
const volumeText = ({ project, pool, name }: Volume): string => `${named(name, project)} of pool ${quote(pool)}`;

const UNFINISHED_RECOVERY: Finding = {
  x_code: 'recovery-unfinished',
  severity: 'critical',
  message: 'The recovery from backups is not finished, so no scheduled backup runs',
  advice: 'Run it again: it does what is left, and names what fails',
  commands: [incus('backup recover data', [])],
};

export const backups: Check = (facts) => {
  const { repositories, jobs, isRecovering } = facts.repositoryBackups;
  const damaged = repositories.filter(({ damage }) => damage !== '');
  const isOfDamage = ({ type, repository }: ScheduledJob): boolean =>
    (type === 'verify' || type === 'prune') && damaged.some(({ name }) => name === repository);
  return [
    ...(isRecovering ? [UNFINISHED_RECOVERY] : []),
    ...damaged.map(
      ({ name, damage }): Finding => ({
        x_code: 'repository-damaged',
        severity: 'critical',
        entity_url: repositoryUrl(name),
        message: `Backup repository ${quote(name)} is damaged: ${damage}`,
        advice: 'Check its storage, then repair it. Backups that cannot be read are lost, and nothing is pruned until the repair',
        commands: [{ label: 'Review the repair', command: incus('backup verify --repair', [name]), entity_url: repositoryUrl(name) }],
      }),
    ),
    ...jobs.filter((job) => (hasFailed(job) || job.isOverdue) && !isOfDamage(job)).map((job) => ofJob(job, facts)),
    ...jobs.filter(({ omission }) => omission).map(ofOmission),
  ];
};

function ofJob(job: ScheduledJob, { nowMs, members }: ClusterFacts): Finding {
  const { member, problem, error, succeededMs, name, project } = job;
  const { title, url, run } = wordsOf(job);
  const common = { severity: 'warning', member, entity_url: url } as const;
  if (problem !== '') {
    const key = 'backups.repository=REPOSITORY';
    return {
      ...common,
      x_code: 'backup-cannot-run',
      x_field: 'config.backups.repository',
      message: `The ${title} cannot run: ${problem}`,
      advice: 'Choose a repository that exists and that the project may use',
      commands: [
        incus('backup repository list', [], { project }),
        job.pool === ''
          ? incus('config set', [name, key], { project })
          : incus(`storage ${job.type === 'bucket' ? 'bucket' : 'volume'} set`, [job.pool, name, key], { project, target: member }),
      ],
    };
  }
  const last = succeededMs === undefined ? 'It has never succeeded' : `It last succeeded ${duration(nowMs - succeededMs)} ago`;
  const state = [...(error === '' ? [] : ['failed']), ...(job.isOverdue ? ['is overdue'] : [])].join(' and ');
  const isAway = members.some((one) => one.name === member && one.answer.kind === 'silent');
  const advice = error === '' ? 'Run it now. If that fails, the error names the cause' : 'Fix the cause, then run it again';
  return {
    ...common,
    x_code: error === '' ? 'backup-overdue' : 'backup-failed',
    message: `The ${title} (repository ${quote(job.repository)}) ${state}. ${last}${error === '' ? '' : `. Error: ${error}`}`,
    advice: isAway ? 'Its member is unreachable. Bring the member back: it then makes the backup by itself' : advice,
    commands: [isAway ? run.command : run],
  };
}

function ofOmission(job: ScheduledJob): Finding {
  const { title, url, run } = wordsOf(job);
  return {
    x_code: 'backup-incomplete',
    ...{ severity: 'warning', member: job.member, entity_url: url },
    message: `The last ${title} is not complete. ${job.omission}`,
    advice: 'Fix the cause, such as a path that is too long or a missing image, then back it up again',
    commands: [run],
  };
}

function wordsOf(job: ScheduledJob): JobWords {
  const { type, repository, project, pool, name, member: target } = job;
  const url = repositoryUrl(repository);
  switch (type) {
    case 'prune':
      return {
        title: 'scheduled prune',
        url,
        run: { label: 'Review the prune', command: incus('backup prune', [repository]), entity_url: url },
      };
    case 'verify':
      return {
        title: 'scheduled verification',
        url,
        run: sending('Verify now', incus('backup verify', [repository]), 'POST', `${url}/verify`, {}),
      };
    case 'server':
      return { title: 'backup of the control plane', url, run: backUpServer(repository) };
    case 'drill':
      return {
        title: `recovery drill of instance ${named(name, project)}`,
        url: link(project, 'instances', name),
        run: runDrill(repository, job),
      };
    case 'custom':
      return {
        title: `backup of volume ${volumeText(job)}`,
        url: volumeUrl(job),
        run: backUp(repository, 'volume', job, target),
      };
    case 'bucket':
      return {
        title: `backup of bucket ${volumeText(job)}`,
        url: link(project, 'storage-pools', pool, 'buckets', name),
        run: backUp(repository, 'bucket', job, target),
      };
    default:
      return {
        title: `backup of instance ${named(name, project)}`,
        url: link(project, 'instances', name),
        run: backUp(repository, 'instance', job, target),
      };
  }
}
