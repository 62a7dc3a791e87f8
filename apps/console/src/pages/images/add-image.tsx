import { type ReactNode, useState } from 'react';
import type { Operation } from '@incus/api/server/operation.js';
import { path } from '@incus/client/calls.js';
import { request, upload } from '../../api/requests.js';
import { useProjectUrl, useSession } from '../../api/session.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { startTask } from '../../tray/tasks.js';
import { FormDialog } from '../../ui/dialog.js';
import { Checkbox, FileField, Segments, TextField } from '../../ui/fields.js';
import type { ImageChoice } from '../instances/create/draft.js';
import { ImagePicker } from '../instances/create/image-picker.js';

const TYPES = [
  { value: 'container', label: 'Container' },
  { value: 'virtual-machine', label: 'VM' },
];

const pageOf = ({ metadata }: Operation): string => path`/images/${String(metadata?.['fingerprint'])}`;

const AliasField = (props: { readonly value: string; readonly onChange: (alias: string) => void }): ReactNode => (
  <TextField label="Alias" placeholder="None" hint="A short name for commands, such as debian." {...props} />
);

export function DownloadImage(): ReactNode {
  const { project } = useSession();
  const inProject = useProjectUrl();
  const [type, setType] = useState('container');
  const [image, setImage] = useState<ImageChoice>();
  const [typed, setAlias] = useState('');
  const [isUpdated, setUpdated] = useState(true);
  const alias = typed.trim();
  const body = {
    source: { ...image?.source, type: 'image', image_type: type },
    auto_update: isUpdated,
    aliases: alias === '' ? [] : [{ name: alias }],
  };
  return (
    <FormDialog
      title="Download an image"
      isWide
      submitLabel="Download"
      isIncomplete={image === undefined}
      command={incus(
        ['image', 'copy', image?.reference ?? 'images:IMAGE', 'local:'],
        [type !== 'container' && '--vm', flag('alias', alias), isUpdated && '--auto-update'],
        project !== 'default' && flag('target-project', project),
      )}
      onSubmit={async () =>
        void startTask({
          title: `Download ${image?.reference ?? 'an image'}`,
          run: async ({ progress, signal, setLink }) =>
            setLink(pageOf(await request<Operation>('POST', inProject('/1.0/images'), body, { onProgress: progress, signal }))),
        })
      }
    >
      <Segments
        label="Type"
        options={TYPES}
        value={type}
        onChange={(chosen) => {
          setType(chosen);
          setImage(undefined);
        }}
      />
      <ImagePicker type={type} value={image} onChange={setImage} suggested="" isCatalogOnly />
      <AliasField value={typed} onChange={setAlias} />
      <Checkbox label="Keep it up to date" value={isUpdated} onChange={setUpdated} />
    </FormDialog>
  );
}

/** An image of two files, as a multipart body. The name of the second part says whether it is the disk of a VM. */
async function splitImage(metadata: File, root: File): Promise<Blob> {
  const boundary = crypto.randomUUID();
  const head = (name: string): string => `--${boundary}\r\nContent-Disposition: form-data; name="${name}"; filename="${name}"\r\n\r\n`;
  const isQcow2 = (await root.slice(0, 3).text()) === 'QFI';
  const parts = [head('metadata'), metadata, '\r\n', head(isQcow2 ? 'rootfs.img' : 'rootfs'), root, `\r\n--${boundary}--\r\n`];
  return new Blob(parts, { type: `multipart/form-data; boundary=${boundary}` });
}

export function UploadImage(): ReactNode {
  const { project } = useSession();
  const inProject = useProjectUrl();
  const [file, setFile] = useState<File>();
  const [root, setRoot] = useState<File>();
  const [typed, setAlias] = useState('');
  const alias = typed.trim();
  return (
    <FormDialog
      title="Upload an image"
      submitLabel="Upload"
      isIncomplete={file === undefined}
      command={incus('image', 'import', file?.name ?? 'FILE', root?.name, flag('alias', alias), projectFlag(project))}
      onSubmit={async () => {
        if (file === undefined) return;
        const body = root === undefined ? file : await splitImage(file, root);
        const headers = {
          ...(root !== undefined && { 'content-type': body.type }),
          ...(alias !== '' && { 'x-incus-aliases': new URLSearchParams({ alias }).toString() }),
          // Headers take no letters beyond Latin-1.
          'x-incus-filename': file.name.replace(/[^\x20-\x7e]/g, '_'),
        };
        void startTask({
          title: `Upload ${file.name}`,
          run: async ({ progress, signal, setLink }) =>
            setLink(pageOf(await upload(inProject('/1.0/images'), body, { headers, onProgress: progress, signal }))),
        });
      }}
    >
      <FileField
        label="File"
        hint="An image tarball, a VM's disk (qcow2, raw, vmdk, vdi, vhd, vhdx) or an OVA. ISOs go into a storage pool."
        onChange={setFile}
        required
      />
      <FileField label="Root file system" hint="Only for an image of two files, whose first has the metadata." onChange={setRoot} />
      <AliasField value={typed} onChange={setAlias} />
    </FormDialog>
  );
}
