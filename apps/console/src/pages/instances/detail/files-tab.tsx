import { useQuery } from '@tanstack/react-query';
import { Download, File as FileIcon, Folder, FolderOpen, FolderPlus, Link2, Pencil, Trash2, Upload } from 'lucide-react';
import { Fragment, type ReactNode, useState } from 'react';
import type { Instance } from '@incus/api/instances/instance.js';
import { appendQuery } from '@incus/client/calls.js';
import { download } from '../../../api/client.js';
import { useSearchParameter } from '../../../api/location.js';
import { useAction } from '../../../api/requests.js';
import { formatBytes } from '../../../text/format.js';
import { searched } from '../../../text/search.js';
import { Button } from '../../../ui/button.js';
import { openDialog } from '../../../ui/dialog.js';
import { SearchField } from '../../../ui/fields.js';
import { Link } from '../../../ui/link.js';
import { Menu } from '../../../ui/menu.js';
import { Empty, Loaded, Notice, Problem } from '../../../ui/notice.js';
import { Card } from '../../../ui/page.js';
import { Table } from '../../../ui/table.js';
import { Time } from '../../../ui/values.js';
import { instancePage } from '../power.js';
import { CreateDirectory, DeleteFile, EditFile, UploadFile } from './file-dialogs.js';
import { baseOf, factsOf, type FileFacts, fileUrl, joined, type Opened, openPath, parentOf } from './guest-files.js';
import { editableText, plainText } from './read-text.js';
import type { TabProps } from './tab.js';

interface At {
  readonly instance: Instance;
  readonly path: string;
}

/** Each read is an event of the server, so files are read again only after the user's own changes. */
const ON_REQUEST = { meta: { refresh: 'actions' }, refetchOnWindowFocus: false, retry: false, gcTime: 0 };

const pageOf = ({ instance, path }: At): string => appendQuery(instancePage(instance, 'files'), { path });

export function FilesTab({ instance }: TabProps): ReactNode {
  const [asked] = useSearchParameter('path');
  const path = `/${asked.split('/').filter(Boolean).join('/')}`;
  const at = { instance, path };
  const opened = useQuery({
    queryKey: ['file', fileUrl(instance, path)],
    queryFn: ({ signal }) => openPath(instance, path, signal),
    ...ON_REQUEST,
  });
  const save = useAction((file: string) => download(fileUrl(instance, file), baseOf(file)));
  const text = opened.data?.type === 'file' && opened.data.content ? editableText(opened.data.content) : undefined;
  const names = opened.data?.names;
  return (
    <Card isFlush>
      <div className="card-head">
        <Crumbs {...at} />
        <div className="row">
          {names && (
            <>
              <Button isSmall icon={FolderPlus} onClick={() => openDialog(<CreateDirectory {...at} />)}>
                New directory
              </Button>
              <Button isSmall icon={Upload} onClick={() => openDialog(<UploadFile {...at} existing={names} />)}>
                Upload
              </Button>
            </>
          )}
          {text !== undefined && (
            <Button isSmall icon={Pencil} onClick={() => openDialog(<EditFile {...at} text={text} />)}>
              Edit
            </Button>
          )}
          {opened.data?.type === 'file' && (
            <Button isSmall icon={Download} onClick={() => save.run(path)}>
              Download
            </Button>
          )}
        </div>
      </div>
      <Problem error={save.error} />
      <Loaded query={opened}>
        {(found) =>
          found.names ? <Directory key={path} {...at} names={found.names} onDownload={save.run} /> : <Content {...at} found={found} />
        }
      </Loaded>
    </Card>
  );
}

function Crumbs({ instance, path }: At): ReactNode {
  const parts = path.split('/').filter(Boolean);
  return (
    <nav className="file-crumbs" aria-label="Path">
      <Link to={pageOf({ instance, path: '/' })}>{instance.name}</Link>
      {parts.map((part, index) => (
        <Fragment key={index}>
          <span className="muted">/</span>
          <Link to={pageOf({ instance, path: `/${parts.slice(0, index + 1).join('/')}` })}>{part}</Link>
        </Fragment>
      ))}
    </nav>
  );
}

function Content({ instance, path, found: { type, content } }: At & { readonly found: Opened }): ReactNode {
  if (content === undefined) return null;
  if (type === 'symlink') {
    const target = new TextDecoder().decode(content.bytes);
    const link = <Link to={pageOf({ instance, path: target.startsWith('/') ? target : joined(parentOf(path), target) })}>{target}</Link>;
    return <Empty icon={Link2} title="A symbolic link" action={link} />;
  }
  if (content.bytes.length === 0) return <Empty icon={FileIcon} title="This file is empty" />;
  if (content.bytes.includes(0)) return <Empty icon={FileIcon} title="This file is not text" />;
  return (
    <>
      {content.isCut && <Notice>This is the first MiB. Download the file for the rest.</Notice>}
      <pre className="log" tabIndex={0} role="group" aria-label={baseOf(path)}>
        {plainText(content.bytes)}
      </pre>
    </>
  );
}

function Directory({
  instance,
  path,
  names,
  onDownload,
}: At & { readonly names: readonly string[]; readonly onDownload: (path: string) => void }): ReactNode {
  const [query, setQuery] = useState('');
  const withFacts = (name: string, show: (facts: FileFacts | undefined, at: At) => ReactNode): ReactNode => (
    <WithFacts instance={instance} path={joined(path, name)} show={show} />
  );
  return (
    <>
      {names.length > 20 && (
        <div className="card-head">
          <SearchField label="Search this directory" value={query} onChange={setQuery} />
        </div>
      )}
      <Table
        label="Files"
        rows={searched(names, query, (name) => name)}
        rowKey={(name) => name}
        empty={<Empty icon={FolderOpen} title={names.length === 0 ? 'This directory is empty' : 'No name matches'} />}
        columns={[
          { title: 'Name', sortBy: (name) => name, cell: (name) => withFacts(name, nameCell) },
          {
            title: 'Size',
            isNumber: true,
            cell: (name) => withFacts(name, (facts) => facts?.size !== undefined && formatBytes(facts.size)),
          },
          { title: 'Owner', isMinor: true, cell: (name) => withFacts(name, (facts) => facts && `${facts.uid}:${facts.gid}`) },
          { title: 'Mode', isMinor: true, cell: (name) => withFacts(name, (facts) => facts?.mode) },
          {
            title: 'Modified',
            isMinor: true,
            cell: (name) => withFacts(name, (facts) => facts && <Time value={facts.modified} never="" />),
          },
          {
            title: 'Actions',
            cell: (name) =>
              withFacts(name, (facts, at) => (
                <Menu
                  label={`Actions for ${name}`}
                  entries={[
                    facts?.type === 'file' && { label: 'Download', icon: Download, onAction: () => onDownload(at.path) },
                    {
                      label: 'Delete',
                      icon: Trash2,
                      isDanger: true,
                      onAction: () => openDialog(<DeleteFile {...at} type={facts?.type ?? 'file'} />),
                    },
                  ]}
                />
              )),
          },
        ]}
      />
    </>
  );
}

function nameCell(facts: FileFacts | undefined, at: At): ReactNode {
  const Icon = facts?.type === 'directory' ? Folder : facts?.type === 'symlink' ? Link2 : FileIcon;
  return (
    <span className={facts?.type === 'directory' ? 'file-name directory' : 'file-name'}>
      <Icon role="img" aria-label={facts?.type ?? 'entry'} />
      <Link to={pageOf(at)}>{baseOf(at.path)}</Link>
    </span>
  );
}

/** The API lists only names, so each row asks for the rest. Its cells share that request. */
function WithFacts({ show, ...at }: At & { readonly show: (facts: FileFacts | undefined, at: At) => ReactNode }): ReactNode {
  const { instance, path } = at;
  return show(
    useQuery({ queryKey: ['file-facts', fileUrl(instance, path)], queryFn: ({ signal }) => factsOf(instance, path, signal), ...ON_REQUEST })
      .data,
    at,
  );
}
