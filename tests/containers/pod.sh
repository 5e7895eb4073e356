# shellcheck shell=bash
# Runs a container of an installed workload with podman. This tries its command, variables and files, and not a kubelet.

# run_container WORKLOAD CONTAINER: its volumes are directories in pods/WORKLOAD.
run_container() {
    local pod container volume directory=$PWD/pods/$1 arguments
    pod=$(kubectl get "$1" -o jsonpath='{.spec.template.spec}')
    container=$(jq -e --arg name "$2" '.initContainers[]?, .containers[] | select(.name == $name)' <<<"$pod")
    for volume in $(jq -r '.volumeMounts[].name' <<<"$container"); do
        [ -d "$directory/$volume" ] && continue
        mkdir -p "$directory/$volume"
        project "$(jq --arg name "$volume" '.volumes[] | select(.name == $name).projected' <<<"$pod")" "$directory/$volume"
        podman unshare chgrp -R "$(jq .securityContext.fsGroup <<<"$pod")" "$directory/$volume"
        podman unshare chmod g+rwxs "$directory/$volume"
    done
    mapfile -t arguments < <(jq -r --arg directory "$directory" '
        (.env[] | "--env=\(.name)=\(.value)"),
        (.volumeMounts[] | "--volume=\($directory)/\(.name):\(.mountPath):\(if .readOnly then "ro" else "rw" end)"),
        .image, .command[]' <<<"$container")
    quietly podman run --detach --replace --name "$2" --pull never --network host --read-only --cap-drop all "${arguments[@]}"
}

# project VOLUME DIRECTORY: writes the files of a projected volume.
project() {
    local object name content
    for object in $(jq -r '.sources[]? | to_entries[] | "\(.key)/\(.value.name)"' <<<"$1"); do
        kubectl get "$object" -o json |
            jq -r 'if .kind == "Secret" then .data else .data | map_values(@base64) end | to_entries[] | "\(.key) \(.value)"' |
            while read -r name content; do
                base64 -d <<<"$content" >"$2/$name"
                chmod "$(printf %o "$(jq .defaultMode <<<"$1")")" "$2/$name"
            done
    done
}
