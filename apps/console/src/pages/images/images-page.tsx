import { CloudDownload, Disc3, Plus, Trash2, Upload } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Image } from '@incus/api/images/image.js';
import { path } from '@incus/client/calls.js';
import { useNavigate } from '../../api/location.js';
import { useApi } from '../../api/queries.js';
import { useMay, useProjectUrl } from '../../api/session.js';
import { formatBytes, typeName } from '../../text/format.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { Menu } from '../../ui/menu.js';
import { Empty, Loaded } from '../../ui/notice.js';
import { Page } from '../../ui/page.js';
import { Badge, None, Time } from '../../ui/values.js';
import { Inherited } from '../objects/inherited.js';
import { Named, ObjectList } from '../objects/object-list.js';
import { DownloadImage, UploadImage } from './add-image.js';
import { DeleteImage } from './delete-image.js';
import { createInstancePage, shortOf, titleOf } from './image.js';

const aliasesOf = ({ aliases }: Image): string => aliases.map(({ name }) => name).join(', ');

export function ImagesPage(): ReactNode {
  const [may, navigate] = [useMay(), useNavigate()];
  const images = useApi<Image[]>(useProjectUrl()('/1.0/images', { recursion: 1 }));
  const add = may('project', 'can_create_images') && (
    <div className="row">
      <Button icon={Upload} onClick={() => openDialog(<UploadImage />)}>
        Upload
      </Button>
      <Button tone="primary" icon={CloudDownload} onClick={() => openDialog(<DownloadImage />)}>
        Download image
      </Button>
    </div>
  );
  const menu = (image: Image): ReactNode => (
    <Menu
      label={`Actions for ${image.aliases[0]?.name ?? shortOf(image.fingerprint)}`}
      entries={[
        may('project', 'can_create_instances') && {
          label: 'Create instance',
          icon: Plus,
          onAction: () => navigate(createInstancePage(image)),
        },
        may('image', 'can_edit') && {
          label: 'Delete',
          icon: Trash2,
          isDanger: true,
          onAction: () => openDialog(<DeleteImage image={image} />),
        },
      ]}
    />
  );
  return (
    <Page title="Images" manual="instances/images-and-remotes" actions={add}>
      <Inherited feature="images" />
      <Loaded query={images}>
        {(rows) => (
          <ObjectList
            label="Images"
            rows={rows}
            rowKey={({ fingerprint }) => fingerprint}
            textOf={(image) => [aliasesOf(image), image.fingerprint, typeName(image.type), ...Object.values(image.properties)].join(' ')}
            empty={
              <Empty icon={Disc3} title="No images yet" action={add}>
                An instance starts as a copy of an image. Creating an instance downloads its image too.
              </Empty>
            }
            columns={[
              {
                title: 'Image',
                sortBy: titleOf,
                cell: (image) => (
                  <Named
                    to={path`/images/${image.fingerprint}`}
                    name={titleOf(image)}
                    description={`${shortOf(image.fingerprint)} · ${image.architecture}`}
                  >
                    {image.public && <Badge tone="warning">public</Badge>}
                    {image.cached && <Badge>cached</Badge>}
                  </Named>
                ),
              },
              { title: 'Aliases', isMinor: true, sortBy: aliasesOf, cell: (image) => aliasesOf(image) || <None /> },
              { title: 'Type', sortBy: ({ type }) => type, cell: ({ type }) => typeName(type) },
              {
                title: 'Last used',
                isMinor: true,
                sortBy: ({ last_used_at }) => Date.parse(last_used_at),
                cell: ({ last_used_at }) => <Time value={last_used_at} />,
              },
              { title: 'Size', isMinor: true, isNumber: true, sortBy: ({ size }) => size, cell: ({ size }) => formatBytes(size) },
              { title: 'Actions', cell: menu },
            ]}
          />
        )}
      </Loaded>
    </Page>
  );
}
