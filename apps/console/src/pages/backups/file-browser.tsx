import { Download, File, FileSymlink, Folder, FolderOpen, History } from 'lucide-react';
import { Fragment, type ReactNode, useState } from 'react';
import type { BackupDirectory, BackupEntry } from '@incus/api/storage/backup-repository.js';
import { download } from '../../api/client.js';
import { useApi } from '../../api/queries.js';
import { useAction } from '../../api/requests.js';
import { useMay, useSession } from '../../api/session.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import { compareNames, formatBytes, formatTime } from '../../text/format.js';
import { searched } from '../../text/search.js';
import { Button } from '../../ui/button.js';
import { EqualCommand } from '../../ui/command.js';
import { Dialog, openDialog } from '../../ui/dialog.js';
import { SearchField } from '../../ui/fields.js';
import { Empty, Loaded, Notice, Problem } from '../../ui/notice.js';
import { Table } from '../../ui/table.js';
import { None } from '../../ui/values.js';
import { type BackupProps, backupTitle, backupUrl, shortId, subjectWord } from './backups.js';
import { RestoreFile } from './restore-file.js';
import './backups.css';

const DISK = 'root.img';
const ICONS = { directory: Folder, file: File, symlink: FileSymlink, special: File };

const pathOf = (parts: readonly string[]): string => `/${parts.join('/')}`;
const inOrder = (a: BackupEntry, b: BackupEntry): number =>
  Number(b.type === 'directory') - Number(a.type === 'directory') || compareNames(a.name, b.name);

export function FileBrowser(props: BackupProps): ReactNode {
  const { repository, backup } = props;
  const { project } = useSession();
  const { owner } = backup;
  const mayWrite = useMay()(backup.type === 'custom' ? 'storage_volume' : 'instance', 'can_access_files');
  const mayRestore = owner && mayWrite;
  const isDisk = backup.type === 'virtual-machine';
  const [parts, setParts] = useState<readonly string[]>([]);
  const [search, setSearch] = useState('');
  const url = isDisk ? undefined : backupUrl(props, '/directory', { project, path: pathOf(parts) });
  const directory = useApi<BackupDirectory>(url, { refresh: 'never' });
  const save = useAction((file: readonly string[]) => {
    const base = file.at(-1) ?? backup.name;
    const nameOf = (headers: Headers): string => (headers.get('x-incus-type') === 'directory' ? `${base}.tar` : base);
    return download(backupUrl(props, '/files', { project, path: pathOf(file) }), nameOf);
  });
  const open = (next: readonly string[]): void => {
    setParts(next);
    setSearch('');
    save.reset();
  };
  const shownPath = isDisk ? [DISK] : parts;
  const saveAll = (
    <Button isSmall icon={Download} isBusy={save.isBusy} onClick={() => save.run(shownPath)}>
      {isDisk ? 'Download the disk' : 'Download this directory'}
    </Button>
  );
  return (
    <Dialog title={`Files of ${backupTitle(backup)}`} isWide>
      {isDisk ? (
        <Notice action={saveAll}>
          The server cannot read files inside the disk of a VM. Restore the backup under a new name and take the files from that VM, or
          download the whole disk as a raw image.
        </Notice>
      ) : (
        <div className="toolbar">
          <nav className="backup-path grow" aria-label="Path">
            {[backup.name, ...parts].map((part, depth) => (
              <Fragment key={depth}>
                {depth > 0 && <span className="muted">/</span>}
                <Button tone="quiet" isSmall onClick={() => open(parts.slice(0, depth))}>
                  {part}
                </Button>
              </Fragment>
            ))}
          </nav>
          <SearchField label="Search this directory" value={search} onChange={setSearch} />
          {saveAll}
        </div>
      )}
      <Problem error={save.error} />
      {!isDisk && (
        <div className="backup-files">
          <Loaded query={directory}>
            {({ entries, truncated }) => (
              <>
                {truncated && (
                  <Notice tone="warning">Only the first {entries.length} entries are listed. The download of the directory has all.</Notice>
                )}
                <Entries
                  entries={searched(entries, search, ({ name }) => name).toSorted(inOrder)}
                  emptyTitle={entries.length === 0 ? 'This directory is empty' : 'Nothing matches'}
                  onOpen={(name) => open([...parts, name])}
                  onSave={(name) => save.run([...parts, name])}
                  onRestore={
                    mayRestore ? (name) => openDialog(<RestoreFile {...props} owner={owner} path={pathOf([...parts, name])} />) : undefined
                  }
                />
              </>
            )}
          </Loaded>
        </div>
      )}
      {!isDisk && <p className="hint">A directory arrives as a tar archive, with its symbolic links.</p>}
      <EqualCommand
        command={incus(
          ['backup', 'file', 'pull', repository],
          subjectWord(backup),
          pathOf(shownPath),
          '.',
          flag('id', shortId(backup)),
          projectFlag(backup.project),
        )}
      />
    </Dialog>
  );
}

interface EntriesProps {
  readonly entries: readonly BackupEntry[];
  readonly emptyTitle: string;
  readonly onOpen: (name: string) => void;
  readonly onSave: (name: string) => void;
  readonly onRestore: ((name: string) => void) | undefined;
}

function Entries({ entries, emptyTitle, onOpen, onSave, onRestore }: EntriesProps): ReactNode {
  const nameCell = ({ name, type }: BackupEntry): ReactNode => {
    const Icon = ICONS[type];
    return (
      <span className="backup-entry">
        <Icon aria-hidden />
        {type === 'directory' ? (
          <button type="button" onClick={() => onOpen(name)}>
            {name}
          </button>
        ) : (
          name
        )}
      </span>
    );
  };
  return (
    <Table
      label="Files"
      rows={entries}
      rowKey={({ name }) => name}
      empty={<Empty icon={FolderOpen} title={emptyTitle} />}
      columns={[
        { title: 'Name', cell: nameCell },
        {
          title: 'Size',
          isNumber: true,
          sortBy: ({ size }) => size,
          cell: ({ type, size }) => (type === 'file' ? formatBytes(size) : <None />),
        },
        {
          title: 'Modified',
          isMinor: true,
          sortBy: ({ modified_at }) => Date.parse(modified_at),
          cell: ({ modified_at }) => formatTime(modified_at),
        },
        {
          title: 'Actions',
          cell: ({ name, type }) =>
            (type === 'file' || type === 'directory') && (
              <span className="backup-file-actions">
                {type === 'file' && onRestore && (
                  <Button tone="quiet" isSmall icon={History} aria-label={`Restore ${name}`} onClick={() => onRestore(name)}>
                    Restore
                  </Button>
                )}
                <Button tone="quiet" isSmall icon={Download} aria-label={`Download ${name}`} onClick={() => onSave(name)} />
              </span>
            ),
        },
      ]}
    />
  );
}
