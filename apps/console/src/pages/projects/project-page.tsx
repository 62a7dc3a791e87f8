import { Box } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Project } from '@incus/api/projects/project.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { client } from '../../api/client.js';
import { useNavigate, usePathParameters } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { request } from '../../api/requests.js';
import { useMay, useSession } from '../../api/session.js';
import { ObjectEditor } from '../../editor/object-editor.js';
import { incus } from '../../text/commands.js';
import { entityOf } from '../../text/entities.js';
import { countOf, sentenceOf } from '../../text/format.js';
import { ButtonLink } from '../../ui/button.js';
import { ConfirmDialog, RenameDialog } from '../../ui/dialog.js';
import { Card, Page } from '../../ui/page.js';
import { Badge, Facts } from '../../ui/values.js';
import { type Feature, FEATURES, hasFeature } from '../objects/inherited.js';
import { ObjectMenu } from '../objects/object-menu.js';
import { ObjectPage, Sections } from '../objects/object-page.js';
import { InUse, UsedBy } from '../objects/used-by.js';
import { ColleaguesCard } from './colleagues-card.js';
import { contentsOf, isRestricted, useMayShare } from './project.js';
import { Quotas } from './quotas.js';
import { DomainsCard } from '../ingress/domains-card.js';

const PARENT = { title: 'Projects', to: '/projects' };
const FEATURED = ['limits.instances', 'limits.cpu', 'limits.memory', 'limits.disk', 'restricted'];
const NAMED_MAX = 5;

const urlOf = (name: string): string => path`/1.0/projects/${name}`;

export function ProjectPage(): ReactNode {
  const { name, tab } = usePathParameters('name', 'tab');
  return (
    <ObjectPage title={name} parent={PARENT} query={useApi<Project>(urlOf(name))}>
      {(project) => <Shown project={project} tab={tab} />}
    </ObjectPage>
  );
}

function Shown({ project, tab }: { readonly project: Project; readonly tab: string }): ReactNode {
  const { name } = project;
  const isCurrent = useSession().project === name;
  const canEdit = useMay(undefined, name)('project', 'can_edit');
  const isShareable = useMayShare() && name !== 'default';
  const isRemovable = canEdit && name !== 'default';
  const badges = (
    <>
      {isCurrent && <Badge tone="info">current</Badge>}
      {isRestricted(project) && <Badge>restricted</Badge>}
    </>
  );
  const actions = (
    <>
      <ButtonLink to={appendQuery('/instances', { project: name })} icon={Box}>
        Open its instances
      </ButtonLink>
      <ObjectMenu rename={isRemovable && <RenameProject project={project} />} remove={isRemovable && <DeleteProject project={project} />} />
    </>
  );
  const features = (areOwn: boolean): string =>
    sentenceOf(
      (Object.keys(FEATURES) as Feature[])
        .filter((feature) => (name === 'default' || hasFeature(project, feature)) === areOwn)
        .map((feature) => FEATURES[feature])
        .join(', '),
    );
  const overview = (
    <div className="with-aside">
      <div className="stack">
        {isShareable && <ColleaguesCard project={name} />}
        <Quotas project={name} canEdit={canEdit} />
      </div>
      <div className="stack">
        <Card title="Features">
          <Facts facts={{ 'Its own': features(true), 'From default': features(false) }} />
        </Card>
        <DomainsCard project={project} />
      </div>
    </div>
  );
  const editor = (
    <ObjectEditor
      url={urlOf(name)}
      name={name}
      writable={['description', 'config']}
      keys={{ entity: 'project' }}
      featured={FEATURED}
      command={(verb) => ['project', verb, name]}
      isReadOnly={!canEdit}
    />
  );
  const contents = (
    <UsedBy urls={project.used_by} label="Contents" none="This project is empty">
      Its instances, images, profiles, networks and volumes appear here.
    </UsedBy>
  );
  return (
    <Page
      title={name}
      parent={PARENT}
      description={project.description}
      badges={badges}
      manual="instances/projects-and-profiles#projects"
      actions={actions}
    >
      <Sections
        base={path`/projects/${name}`}
        current={tab}
        tabs={[
          { id: '', title: 'Overview', content: overview },
          { id: 'configuration', title: 'Configuration', content: editor },
          { id: 'contents', title: 'Contents', content: contents },
        ]}
      />
    </Page>
  );
}

function RenameProject({ project }: { readonly project: Project }): ReactNode {
  const { project: current } = useSession();
  const navigate = useNavigate();
  const [name, contents] = [project.name, contentsOf(project)];
  if (contents.length > 0)
    return (
      <InUse name={name} urls={contents}>
        Only an empty project can be renamed. This one has:
      </InUse>
    );
  return (
    <RenameDialog
      name={name}
      command={(newName) => incus('project', 'rename', name, newName)}
      onRename={async (newName) => {
        await request('POST', urlOf(name), { name: newName });
        navigate(appendQuery(path`/projects/${newName}`, { project: current === name ? newName : current }));
      }}
    />
  );
}

function DeleteProject({ project }: { readonly project: Project }): ReactNode {
  const { project: current } = useSession();
  const navigate = useNavigate();
  const { name } = project;
  // Volumes of one name on several members have the same URL, and each counts.
  const contents = contentsOf(project).map(entityOf);
  const isForced = contents.length > 0;
  const losses = [...new Set(contents.map(({ kind }) => kind))].map((kind) => {
    const names = contents.filter((one) => one.kind === kind).map((one) => one.name);
    const withData = kind === 'instance' || kind === 'volume' || kind === 'bucket' ? ' with all data, snapshots and backups' : '';
    return `${countOf(names.length, kind)}${withData}: ${names.slice(0, NAMED_MAX).join(', ')}${names.length > NAMED_MAX ? ', …' : ''}`;
  });
  return (
    <ConfirmDialog
      title={`Delete ${name}`}
      submitLabel="Delete"
      typed={isForced ? name : undefined}
      loses={[`the project ${name} and its configuration`, ...losses]}
      command={incus('project', 'delete', name, isForced && '--force')}
      onSubmit={async () => {
        const [seen, now] = [contentsOf(project), contentsOf((await client.get<Project>(urlOf(name))).value)];
        if (now.length > seen.length || now.some((url) => !seen.includes(url)))
          throw new Error('The project has got more objects, so nothing was deleted. Close this dialog and look again');
        await request('DELETE', appendQuery(urlOf(name), { force: isForced || undefined }));
        navigate(appendQuery(PARENT.to, { project: current === name ? 'default' : current }));
      }}
    >
      {contents.some(({ kind }) => kind === 'instance') && <p className="muted">Running and protected instances are deleted too.</p>}
    </ConfirmDialog>
  );
}
