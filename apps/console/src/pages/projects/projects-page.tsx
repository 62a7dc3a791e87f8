import { FolderOpen, Plus, UserPlus } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Project } from '@incus/api/projects/project.js';
import { path } from '@incus/client/calls.js';
import { useApi } from '../../api/queries.js';
import { useMay, useSession } from '../../api/session.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Page } from '../../ui/page.js';
import { Badge, None } from '../../ui/values.js';
import { Named, ObjectList } from '../objects/object-list.js';
import { countsOf, usersOf } from '../objects/users.js';
import { CreateProject } from './create-project.js';
import { contentsOf, isRestricted, useMayShare } from './project.js';
import { ShareProject } from './share-project.js';

function Quotas({ project }: { readonly project: Project }): ReactNode {
  const limits = Object.entries(project.config).filter(([key]) => key.startsWith('limits.'));
  if (limits.length === 0) return <None />;
  return (
    <span className="chips">
      {limits.map(([key, value]) => (
        <code key={key}>
          {key.slice('limits.'.length)}={value}
        </code>
      ))}
    </span>
  );
}

export function ProjectsPage(): ReactNode {
  const { project: current } = useSession();
  const projects = useApi<Project[]>('/1.0/projects?recursion=1');
  const create = useMay()('server', 'can_create_projects') && (
    <Button tone="primary" icon={Plus} onClick={() => openDialog(<CreateProject />)}>
      Create project
    </Button>
  );
  const share = useMayShare() && (
    <Button icon={UserPlus} onClick={() => openDialog(<ShareProject />)}>
      Share a project
    </Button>
  );
  return (
    <Page
      title="Projects"
      description="Separate sets of instances, each with its own quotas and access."
      manual="instances/projects-and-profiles#projects"
      actions={
        <>
          {share}
          {create}
        </>
      }
    >
      <Loaded query={projects}>
        {(rows) => (
          <ObjectList
            label="Projects"
            rows={rows}
            rowKey={({ name }) => name}
            textOf={({ name, description }) => `${name} ${description}`}
            empty={<Empty icon={FolderOpen} title="No projects that you may view" />}
            columns={[
              {
                title: 'Name',
                sortBy: ({ name }) => name,
                cell: (project) => (
                  <Named to={path`/projects/${project.name}`} name={project.name} description={project.description}>
                    {project.name === current && <Badge tone="info">current</Badge>}
                    {isRestricted(project) && <Badge>restricted</Badge>}
                  </Named>
                ),
              },
              {
                title: 'Contents',
                sortBy: ({ used_by }) => used_by.length,
                cell: (project) => countsOf(usersOf(contentsOf(project))).join(', ') || <span className="muted">Empty</span>,
              },
              { title: 'Quotas', isMinor: true, cell: (project) => <Quotas project={project} /> },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}
