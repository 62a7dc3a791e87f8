import type { ReactNode } from 'react';
import type { Image } from '@incus/api/images/image.js';
import { path } from '@incus/client/calls.js';
import { request } from '../../api/requests.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { incus, projectFlag } from '../../text/commands.js';
import { ConfirmDialog } from '../../ui/dialog.js';
import { shortOf, titleOf } from './image.js';

export function DeleteImage({ image, onDeleted }: { readonly image: Image; readonly onDeleted?: () => void }): ReactNode {
  const { project } = useSession();
  const { fingerprint, aliases, update_source: source } = image;
  const url = useProjectUrl()(path`/1.0/images/${fingerprint}`);
  return (
    <ConfirmDialog
      title={`Delete ${titleOf(image)}`}
      submitLabel="Delete"
      loses={[
        `the image ${shortOf(fingerprint)}${source === undefined ? ', which the server cannot download again' : ''}`,
        aliases.length > 0 && `its ${aliases.length === 1 ? 'alias' : 'aliases'} ${aliases.map(({ name }) => name).join(', ')}`,
      ]}
      command={incus('image', 'delete', shortOf(fingerprint), projectFlag(project))}
      onSubmit={async (onProgress) => {
        await request('DELETE', url, undefined, { onProgress });
        onDeleted?.();
      }}
    >
      <p className="muted">Instances that were made from it keep working.</p>
    </ConfirmDialog>
  );
}
