/** Walkthroughs that build and install software. They start from a clone of the last commit, in an overlay. */
import { exampleCommands } from "./quotes.ts";
import { run, type Step } from "./step.ts";

const clone = run("git clone --quiet /srv/baton.git /srv/checkout && cd /srv/checkout");
const project = (name: string): Step => run(`mkdir /srv/${name} && cd /srv/${name} && echo {} >package.json`);
const help = run("node_modules/.bin/baton --help", /baton drain/);

export const building: Readonly<Record<string, readonly Step[]>> = {
  "build the Debian package, and complete commands in three shells": [
    clone,
    run("npm run setup"),
    run("rm docs/internals/invariants.md"),
    run("npm run invariants"),
    run("test -s docs/internals/invariants.md"),
    run("npm run package -- --only deb"),
    run("apt-get update && apt-get install --no-install-recommends ./release/baton_0.8.0_amd64.deb zsh fish"),
    run("mkdir -p /etc/bash_completion.d ~/.config/fish/completions"),
    run("baton completion bash > /etc/bash_completion.d/baton"),
    run("bash -c '. /etc/bash_completion.d/baton && complete -p baton'", /^complete /),
    run("baton completion zsh > /usr/local/share/zsh/site-functions/_baton"),
    run("zsh -c 'autoload compinit && compinit -u && echo $_comps[baton]'", /^_baton$/),
    run("baton completion fish > ~/.config/fish/completions/baton.fish"),
    run(`fish -c 'complete -C "baton rem"'`, /^remaps/m),
  ],
  "build the npm package, and install it in three ways": [
    clone,
    run("npm ci"),
    run("npm pack", /baton-0\.8\.0\.tgz/),
    run("npm install -g ./baton-0.8.0.tgz"),
    run('ln -s "$(npm root -g)/baton" /opt/baton'),
    run("cp -r /opt/baton/packaging/systemd/*.service* /etc/systemd/system/"),
    run("systemd-analyze verify /etc/systemd/system/baton-*.service"),
    run("npm uninstall -g baton"),
    run("test ! -e /opt/baton/package.json"),
    project("from-git"),
    run("npm install git+file:///srv/baton.git"),
    help,
    project("from-file"),
    run("cp ../checkout/baton-0.8.0.tgz ."),
    run("npm install ./baton-0.8.0.tgz"),
    help,
    run("node_modules/.bin/baton demo", /^PASSED/m),
  ],
  "generate clients in Python and Go": [
    clone,
    run("apt-get update"),
    run("apt-get install python3-grpcio protobuf-compiler protobuf-compiler-grpc"),
    run(exampleCommands("grpc-python", "--python_out")),
    run("apt-get install protobuf-compiler protoc-gen-go-1-5 protoc-gen-go-grpc"),
    run("protoc -I proto --go_out=. --go-grpc_out=. baton/v1/remap.proto"),
    run("cat baton/v1/*.go", /func NewRemapServiceClient/),
    run('npm run lab -- up --instances 2 --trackers 1 && eval "$(bin/baton lab env)"'),
    run("bin/baton remap 203.0.113.10 --to vm-b --linger 200ms --wait completed --json >remap.json"),
    run(`id=$(grep -m 1 -oP '"id":"\\K[^"]+' remap.json)`),
    run(`PATH=/usr/bin ${exampleCommands("grpc-python", "remap_phase.py")}`, /COMPLETED/),
  ],
};
