/** The line with which every proposed manifest turns on `watch`. A soak sees too few requests on a quiet site. */
export const proposedWatch = 'watch: 10m # rolls back a release that fails soon after its deployment\n';
