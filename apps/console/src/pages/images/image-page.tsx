import { Plus } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Image } from '@incus/api/images/image.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { path } from '@incus/client/calls.js';
import { useNavigate, usePathParameters } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { useMay, useProjectUrl, useSession } from '../../api/session.js';
import { ObjectEditor } from '../../editor/object-editor.js';
import { projectFlag, withoutEmpty } from '../../text/commands.js';
import { formatBytes, isNever, typeName } from '../../text/format.js';
import { ButtonLink, CopyButton } from '../../ui/button.js';
import { Checkbox, TextField } from '../../ui/fields.js';
import { Notice } from '../../ui/notice.js';
import { Card, Page } from '../../ui/page.js';
import { Badge, Facts, Time } from '../../ui/values.js';
import { Inherited } from '../objects/inherited.js';
import { ObjectMenu } from '../objects/object-menu.js';
import { ObjectPage, Sections } from '../objects/object-page.js';
import { Aliases } from './aliases.js';
import { DeleteImage } from './delete-image.js';
import { createInstancePage, shortOf, titleOf } from './image.js';

const PARENT = { title: 'Images', to: '/images' };
const PROPERTIES = { description: 'Description', os: 'Operating system', release: 'Release', variant: 'Variant' };

export function ImagePage(): ReactNode {
  const { fingerprint, tab } = usePathParameters('fingerprint', 'tab');
  const query = useApi<Image>(useProjectUrl()(path`/1.0/images/${fingerprint}`));
  return (
    <ObjectPage title={shortOf(fingerprint)} parent={PARENT} query={query}>
      {(image) => <Shown image={image} tab={tab} />}
    </ObjectPage>
  );
}

function Shown({ image, tab }: { readonly image: Image; readonly tab: string }): ReactNode {
  const navigate = useNavigate();
  const may = useMay(`image/${image.fingerprint}`);
  const canEdit = may('image', 'can_edit');
  const badges = (
    <>
      <Badge>{typeName(image.type)}</Badge>
      {image.public && <Badge tone="warning">public</Badge>}
    </>
  );
  const actions = (
    <>
      {may('project', 'can_create_instances') && (
        <ButtonLink to={createInstancePage(image)} tone="primary" icon={Plus}>
          Create instance
        </ButtonLink>
      )}
      <ObjectMenu remove={canEdit && <DeleteImage image={image} onDeleted={() => navigate(PARENT.to)} />} />
    </>
  );
  return (
    <Page title={titleOf(image)} parent={PARENT} badges={badges} actions={actions}>
      <Inherited feature="images" />
      <Sections
        base={path`/images/${image.fingerprint}`}
        current={tab}
        tabs={[
          { id: '', title: 'Overview', content: <Overview image={image} /> },
          { id: 'configuration', title: 'Configuration', content: <Configuration image={image} isReadOnly={!canEdit} /> },
        ]}
      />
    </Page>
  );
}

function Overview({ image }: { readonly image: Image }): ReactNode {
  const { server_clustered: isClustered } = useSession().server.environment;
  const { fingerprint, properties, update_source: source } = image;
  const facts = {
    Fingerprint: (
      <span className="address">
        {shortOf(fingerprint)}
        <CopyButton text={fingerprint} label="Copy the fingerprint" />
      </span>
    ),
    Architecture: image.architecture,
    Size: formatBytes(image.size),
    Source: source && `${source.alias} at ${source.server.replace(/^https:\/\//, '')}`,
    Updates: source && (image.auto_update ? 'Automatic' : 'Off'),
    Kept: image.cached && 'As a cache, while it is used',
    'Stored on': isClustered && image.locations?.join(', '),
    Built: <Time value={image.created_at} never="Unknown" />,
    Added: <Time value={image.uploaded_at} />,
    'Last used': <Time value={image.last_used_at} />,
    Expires: !isNever(image.expires_at) && <Time value={image.expires_at} />,
  };
  return (
    <div className="with-aside">
      <div className="stack">
        <Aliases image={image} />
        <Card title="Properties">
          {Object.keys(properties).length > 0 ? <Facts facts={properties} /> : <p className="muted">This image has no properties.</p>}
        </Card>
      </div>
      <Card title="Details">
        <Facts facts={facts} />
      </Card>
    </div>
  );
}

function Configuration({ image, isReadOnly }: { readonly image: Image; readonly isReadOnly: boolean }): ReactNode {
  const { project } = useSession();
  const name = shortOf(image.fingerprint);
  return (
    <ObjectEditor
      url={useProjectUrl()(path`/1.0/images/${image.fingerprint}`)}
      name={name}
      writable={['public', 'auto_update', 'properties', 'profiles', 'expires_at']}
      command={() => ['image', 'edit', name, projectFlag(project)]}
      isReadOnly={isReadOnly}
      warning={(before, after) =>
        !isNever(String(before['expires_at'])) &&
        isNever(String(after['expires_at'])) && <Notice tone="warning">The expiry stays: it can be moved, but not removed.</Notice>
      }
    >
      {(draft, change) => {
        const properties = draft['properties'] as ConfigMap;
        return (
          <>
            <div className="field-row">
              {Object.entries(PROPERTIES).map(([key, label]) => (
                <TextField
                  key={key}
                  label={label}
                  readOnly={isReadOnly}
                  value={properties[key] ?? ''}
                  onChange={(text) => change({ properties: withoutEmpty({ ...properties, [key]: text }) })}
                />
              ))}
            </div>
            <Checkbox
              label="Public"
              hint="Anyone who can reach the server can download it, without a login."
              disabled={isReadOnly}
              value={draft['public'] === true}
              onChange={(isOn) => change({ public: isOn })}
            />
            <Checkbox
              label="Keep it up to date"
              hint={
                image.update_source ? 'The server replaces it when its source has a newer one.' : 'Only for images from an image server.'
              }
              disabled={isReadOnly || image.update_source === undefined}
              value={draft['auto_update'] === true}
              onChange={(isOn) => change({ auto_update: isOn })}
            />
          </>
        );
      }}
    </ObjectEditor>
  );
}
