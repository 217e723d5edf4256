#!/bin/sh
# Run all targets with INPUTS inputs in total (default: ten million), starting with the committed corpus. New corpus files and failing
# inputs are stored in target/, and the paths of the latter are printed.
set -eu
cd "$(dirname "$0")"
targets="datagram records log snapshot handshake dict_merge relay frames engine messages media framing srtp pipe tls turn"
share=$((${INPUTS:-10000000} / $(echo $targets | wc -w)))
cargo build -q --release
for target in $targets; do
    mkdir -p "target/corpus/$target" target/failures
    echo "$target: $share inputs"
    cargo run -q --release --bin "$target" -- -runs="$share" -max_len=4096 -timeout=5 -print_final_stats=1 \
        -verbosity=0 -artifact_prefix="target/failures/$target-" "target/corpus/$target" "corpus/$target"
done
