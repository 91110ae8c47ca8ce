/** The line that turns on `watch` in a proposed manifest without a domain. With a domain, that is the default. */
export const proposedWatch = 'watch: 10m # rolls back a release that fails soon after its deployment\n';
