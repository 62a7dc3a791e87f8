import { Archive, CalendarClock, FlaskConical } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { RepositoryBackupsPost } from '@incus/api/storage/backup-repository.js';
import { useSearchParameter } from '../../api/location.js';
import { useMay } from '../../api/session.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { Button } from '../../ui/button.js';
import { FormDialog, openDialog } from '../../ui/dialog.js';
import { Checkbox, Segments } from '../../ui/fields.js';
import { Link, ManualLink } from '../../ui/link.js';
import { Loaded, Notice, Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { scheduleName } from '../../ui/pickers.js';
import { Facts, Time } from '../../ui/values.js';
import { startOperation } from '../objects/operation-task.js';
import { BackupList } from './backup-list.js';
import { type BackupOwner, includesVolumes } from './backup-owner.js';
import { repositoryPage, repositoryUrl, subjectWord, useJobs, useRepositories } from './backups.js';
import { RunDrill } from './drill.js';
import { JobStatus } from './jobs.js';
import { keepName, ScheduleDialog } from './schedule-dialog.js';
import { isInstance } from './scheduled.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { AddRepository } from './repository-form.js';

type BackedUp = Omit<BackupOwner, 'canEdit' | 'canManageBackups'>;

const filterOf = ({ type, name, pool }: BackedUp) => ({ type: isInstance({ type }) ? 'instance' : type, name, pool });

/** The schedule of an instance or custom volume, and its backups in one of the repositories. */
export function OwnerBackups({ owner }: { readonly owner: BackupOwner }): ReactNode {
  return (
    <Loaded query={useRepositories()}>
      {(repositories) =>
        repositories.length === 0 && !owner.config['backups.schedule'] ? (
          <NoRepository />
        ) : (
          <Shown owner={owner} repositories={repositories.map(({ name }) => name)} />
        )
      }
    </Loaded>
  );
}

function NoRepository(): ReactNode {
  const add = useMay()('server', 'can_edit') && (
    <Button isSmall onClick={() => openDialog(<AddRepository />)}>
      Add repository
    </Button>
  );
  return (
    <Notice action={add}>
      Scheduled backups need a repository, and this project has none.
      {!add && ' Ask an administrator to add one, and to name it in restricted.backups.repositories if the project is restricted.'}
    </Notice>
  );
}

function Shown({ owner, repositories }: { readonly owner: BackupOwner; readonly repositories: readonly string[] }): ReactNode {
  const { type, project, name, pool, target, config, stack } = owner;
  const scheduled = config['backups.repository'] ?? '';
  const [chosen, choose] = useSearchParameter('repository');
  const repository = [chosen, scheduled].find((one) => repositories.includes(one)) ?? repositories[0];
  const allJobs = useJobs(project);
  const jobs = allJobs.data?.filter(
    (job) =>
      job.type === type && job.name === name && (type !== 'custom' || (job.pool === pool && (target ?? job.location) === job.location)),
  );
  const job = jobs?.find((one) => one.repository === scheduled);
  const drill = allJobs.data?.find(
    (one) => isInstance(owner) && one.type === 'drill' && one.name === name && one.repository === repository,
  );
  const mayDrill = useMay()('project', 'can_create_instances') && isInstance(owner);
  const followsInstance = isTrue(config['dependent'] ?? '') && !config['backups.schedule'];
  const scheduleActions = (
    <>
      <ManualLink page="protection/backups#schedules" />
      {owner.canEdit && (
        <Button
          icon={CalendarClock}
          isSmall
          onClick={() =>
            openDialog(
              <ScheduleDialog
                targets={[owner.scheduled ?? { ...owner, name: stack ?? name }]}
                config={config}
                repositories={repositories}
              />,
            )
          }
        >
          Set schedule
        </Button>
      )}
    </>
  );
  return (
    <div className="with-aside">
      <div className="stack">
        {owner.canManageBackups && repository !== undefined ? (
          <>
            <div className="toolbar">
              <Button tone="primary" icon={Archive} onClick={() => openDialog(<BackUp owner={owner} repository={repository} />)}>
                Back up now
              </Button>
              {mayDrill && (
                <Button icon={FlaskConical} onClick={() => openDialog(<RunDrill repository={repository} project={project} name={name} />)}>
                  Run drill
                </Button>
              )}
              {repositories.length > 1 && <Segments label="Repository" options={repositories} value={repository} onChange={choose} />}
            </div>
            <BackupList
              key={repository}
              repository={repository}
              query={{ ...(stack === undefined ? filterOf(owner) : { type: 'instance' }), project }}
              stack={stack}
              jobs={jobs}
              actions={null}
            />
          </>
        ) : (
          <Notice>
            {repository === undefined ? 'This project has no repository.' : 'Your role does not show the backups in repositories.'}
          </Notice>
        )}
      </div>
      <Card title="Schedule" actions={scheduleActions}>
        <Facts
          facts={{
            Repository: scheduled && <Link to={repositoryPage(scheduled)}>{scheduled}</Link>,
            Schedule: followsInstance ? 'With its instance' : scheduleName(config['backups.schedule']),
            Keep: !followsInstance && keepName(config['backups.keep']),
            Status: job && <JobStatus job={job} />,
            'Last success': job && <Time value={job.succeeded_at} />,
            Next: job && <Time value={job.next_at} />,
            Drills: isInstance(owner) && scheduleName(config['backups.drill.schedule']),
            'Last drill': drill && <JobStatus job={drill} />,
          }}
        />
        <Problem error={allJobs.error} />
      </Card>
    </div>
  );
}

export function BackUp({ owner, repository }: { readonly owner: BackedUp; readonly repository: string }): ReactNode {
  const { project, target } = owner;
  const [full, setFull] = useState(false);
  const body: RepositoryBackupsPost = { ...filterOf(owner), full };
  return (
    <FormDialog
      title={`Back up ${owner.stack ?? owner.name} to ${repository}`}
      submitLabel="Back up"
      command={incus('backup', 'create', repository, subjectWord(owner), full && '--full', flag('target', target), projectFlag(project))}
      onSubmit={() =>
        startOperation('POST', repositoryUrl(repository, '/backups', { project, target }), body, {
          title: `Back up ${owner.stack ?? owner.name}`,
        })
      }
    >
      {owner.type !== 'bucket' && <p className="muted">The backup does not hold {lacking(owner)}.</p>}
      <Checkbox
        label="Read all data"
        hint="Otherwise only what has changed since the last backup is read."
        value={full}
        onChange={setFull}
      />
    </FormDialog>
  );
}

const lacking = ({ type, config }: BackedUp): string =>
  type === 'custom' || includesVolumes(config) ? 'its snapshots' : 'its snapshots, or custom volumes that are not dependent';
