import type { ProtectionPlan } from '@incus/api/cluster/protection-setup.js';
import { type ReactNode, useState } from 'react';
import { type ApplyRunPost, applyTitle } from '@incus/api/server/apply.js';
import { portLimitOf } from '@incus/client/compose/file-protection.js';
import { publicText } from '@incus/client/apply-plan-text.js';
import { appendQuery } from '@incus/client/calls.js';
import { OFFER_CAVEAT } from '@incus/client/compose/offer-texts.js';
import { notifyOfError } from '../../api/notifications.js';
import { useNavigate } from '../../api/location.js';
import { useSession } from '../../api/session.js';
import { flag, incus, projectFlag, withInput } from '../../text/commands.js';
import { countOf } from '../../text/format.js';
import { TypedDialog } from '../../ui/dialog.js';
import { Notice, Problem } from '../../ui/notice.js';
import { startOperation } from '../objects/operation-task.js';
import { type Draft, useDrafts } from './draft.js';
import { PlanChanges } from './plan-changes.js';
import type { Planned } from './planning.js';
import { STACKS, stackPage, reportOutcome } from './stacks.js';
import { startTask } from '../../tray/tasks.js';
import { request, useAction } from '../../api/requests.js';
import { Button } from '../../ui/button.js';

interface DeployProps {
  readonly draft: Draft;
  readonly planned: Planned;
  readonly isNew: boolean;
}

export function DeployDialog({ draft, planned, isNew }: DeployProps): ReactNode {
  const [accepted, setAccepted] = useState<Planned>();
  const accept = useAction(async () => setAccepted(await planned.withOffers()));
  const { text, source, post, plan, protection, warnings, offers, needsOffers } = accepted ?? planned;
  const { name } = draft;
  const { project } = useSession();
  const [navigate, drafts] = [useNavigate(), useDrafts()];
  const body: ApplyRunPost = {
    ...post,
    source,
    revision: draft.revision,
    discard: plan.changes.filter((change) => change.deletes_data).map(applyTitle),
  };
  const losesData = body.discard.length > 0;
  const exists = plan.unchanged > 0 || plan.changes.some(({ action }) => action !== 'create');
  const protect = async (): Promise<void> => {
    const limit = portLimitOf(name, protection);
    const { changes } = await request<ProtectionPlan>('POST', appendQuery('/1.0/x-protection/x-plan', { project }), limit);
    const posts = [...(changes.length > 0 ? [limit] : []), ...(protection ? [{ ...protection, from_file: true }] : [])];
    if (posts.length === 0) return;
    void startTask({
      title: `Protect ${name}`,
      link: stackPage({ name, project }),
      async run({ progress }) {
        for (const wanted of posts) await request('POST', appendQuery('/1.0/x-protection', { project }), wanted, { onProgress: progress });
      },
    });
  };
  const deploy = async (): Promise<void> => {
    const link = stackPage({ name, project });
    await startOperation('POST', appendQuery('/1.0/x-apply', { project }), body, {
      title: `Deploy ${name}`,
      link,
      onSuccess(operation) {
        reportOutcome(operation);
        protect().catch(notifyOfError);
        if (source !== null && (isNew || drafts.get(name)?.files === draft.files)) drafts.forget(name);
        // After a failure, "New stack" still has the draft.
        if (isNew && drafts.get('')?.form === draft.form && drafts.get('')?.files === draft.files) drafts.forget('');
      },
    });
    navigate(isNew ? STACKS.to : link);
  };
  return (
    <TypedDialog
      title={`Deploy ${name}`}
      submitLabel="Deploy"
      isWide
      isIncomplete={accept.isBusy || needsOffers === true}
      isDanger={losesData}
      typed={losesData ? name : undefined}
      command={withInput(
        incus(
          'apply',
          '-f',
          '-',
          flag('stack', name),
          accepted && '--accept-routes',
          post.prune && '--prune',
          losesData && '--yes',
          projectFlag(project),
        ),
        text,
      )}
      onSubmit={deploy}
    >
      {isNew && exists && <Notice tone="warning">A stack named {name} exists. This changes it, and uses its volumes.</Notice>}
      {[...publicText(plan), ...warnings, ...plan.notes.map((note) => `${applyTitle(note)}: ${note.message}`)].map((warning) => (
        <Notice key={warning} tone="warning">
          {warning}
        </Notice>
      ))}
      {offers.length > 0 && (
        <Notice>
          <strong>
            {needsOffers ? 'The proxy has ports that the file publishes. These routes replace them' : 'The file asks for these routes'}
          </strong>
          {offers.map((offer) => (
            <p key={offer}>{offer}</p>
          ))}
          <p>{OFFER_CAVEAT}.</p>
          <div className="row remedies">
            <Button isBusy={accept.isBusy} onClick={() => accept.run()}>
              Accept routes
            </Button>
          </div>
        </Notice>
      )}
      <Problem error={accept.error} />
      {plan.proxy_off && <Notice tone="warning">No route answers until an administrator turns on the proxy, under “Routes”.</Notice>}
      <PlanChanges changes={plan.changes} routes={plan.routes} />
      <p className="muted">
        {plan.changes.length === 0 ? 'No changes' : countOf(plan.changes.length, 'change')}, {plan.unchanged} unchanged.
      </p>
    </TypedDialog>
  );
}
