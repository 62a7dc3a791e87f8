import { ListChecks } from 'lucide-react';
import { type FormEvent, type ReactNode, useState } from 'react';
import { useAction } from '../../api/requests.js';
import { useSession } from '../../api/session.js';
import { Button } from '../../ui/button.js';
import { openDialog } from '../../ui/dialog.js';
import { Checkbox, Segments, TextField } from '../../ui/fields.js';
import { Notice, Problem } from '../../ui/notice.js';
import { Card } from '../../ui/page.js';
import { ComposeFields } from './compose-fields.js';
import { DeployDialog } from './deploy-dialog.js';
import { useDraft, useDrafts } from './draft.js';
import { ImageFields } from './image-fields.js';
import { filesOf, planOf } from './planning.js';

const SOURCES = [
  { value: 'image', label: 'One image' },
  { value: 'compose', label: 'Compose file' },
];

/** Of a problem in the Compose file, which the form does not show. */
const PLACE = /compose\.yaml:\d+: (services\.[\w-]+\.?)?/g;

/** @param app Empty for a new one. */
export function AppEditor({ app }: { readonly app: string }): ReactNode {
  const session = useSession();
  const drafts = useDrafts();
  const [isUnknown] = useState(app !== '' && drafts.get(app) === undefined);
  const [draft, change] = useDraft(app);
  const [prune, setPrune] = useState(false);
  const [missing, setMissing] = useState<readonly string[]>([]);
  const nameInFile = draft.source === 'compose' ? /^name: *["']?([a-z0-9][\w-]*)["']? *$/m.exec(draft.compose)?.[1] : undefined;
  const review = useAction(async () => {
    const named = { ...draft, name: draft.name || (nameInFile ?? '') };
    const files = filesOf(named);
    const planned = await planOf(named, files, prune, session).finally(() => setMissing([...files.missing]));
    openDialog(<DeployDialog draft={named} planned={planned} isNew={app === ''} />);
  });
  const submit = (event: FormEvent): void => {
    event.preventDefault();
    if (!review.isBusy) review.run();
  };
  return (
    <form className="stack app-editor" onSubmit={submit}>
      {app !== '' && !isUnknown && (
        <Notice>
          This is what this browser last had for the name {app}. If the app was changed or replaced elsewhere, the plan shows that.
        </Notice>
      )}
      {isUnknown && (
        <Notice>
          This browser does not have the Compose file of this app, and the server keeps none. Give the whole app again. The plan then shows
          what would change.
        </Notice>
      )}
      <Card>
        <div>
          <Segments
            label="Source"
            options={SOURCES}
            value={draft.source}
            onChange={(source) => {
              review.reset();
              change({ source: source === 'image' ? 'image' : 'compose' });
            }}
          />
        </div>
        {app === '' && (
          <TextField
            label="Name"
            hint="Lowercase letters, digits, dashes and underscores. The names of its containers and volumes begin with it."
            pattern="[a-z0-9][a-z0-9_\-]*"
            placeholder={nameInFile}
            required={nameInFile === undefined}
            value={draft.name}
            onChange={(name) => change({ name })}
          />
        )}
        {draft.source === 'image' ? (
          <ImageFields form={draft.form} onChange={(fields) => change({ form: { ...draft.form, ...fields } })} />
        ) : (
          <ComposeFields draft={draft} missing={missing} onChange={change} />
        )}
        {app !== '' && (
          <Checkbox
            label="Delete the services, volumes and networks that are no longer listed"
            hint="The plan names them first."
            value={prune}
            onChange={setPrune}
          />
        )}
        <Checkbox
          label="Remember it in this browser, to edit it later"
          hint="The server keeps no Compose file. The browser stores it unencrypted, with its variables, until you choose Log out or delete the site's data."
          value={draft.isRemembered}
          onChange={(isRemembered) => change({ isRemembered })}
        />
        <div className="save-bar">
          <Problem error={review.error && (draft.source === 'image' ? review.error.message.replace(PLACE, '') : review.error)} />
          <div className="row">
            <Button type="submit" tone="primary" icon={ListChecks} isBusy={review.isBusy}>
              Show the plan
            </Button>
            <span className="muted">Nothing is changed yet.</span>
          </div>
        </div>
      </Card>
    </form>
  );
}
