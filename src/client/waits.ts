/** Reads the waits of updates and of deployments. */
import { updateWaitTexts } from '../cluster/update/waits.ts';
import { deploymentWaitTexts } from '../deploy/4-plan/waits.ts';
import { createWaits } from '../rollout/waits.ts';

export const { waitCode, describeWait } = createWaits({ ...updateWaitTexts, ...deploymentWaitTexts });
