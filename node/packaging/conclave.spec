# node/packaging/dist defines `version`, and `tree`, which has the files below /usr.

# The programs are packed as they are, in a form that the rpm of RHEL 8 reads, and the same commit gives the same file.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm
%global units conclave-node.service conclave-gateway.service

Name: conclave
Version: %{version}
Release: 1
Summary: A ledger for organizations that do not trust each other
License: Apache-2.0
Requires(pre): /usr/sbin/useradd
Recommends: ca-certificates

%description
A permissioned cluster of replicas, each run by its own organization, keeps one
ledger and key-value store that stays right while some of the replicas lie.
This package has the replica, the client, and a demonstration of both.

%install
mkdir -p '%{buildroot}'
cp -r '%{tree}' '%{buildroot}/usr'
mv '%{buildroot}/usr/share/zsh/vendor-completions' '%{buildroot}/usr/share/zsh/site-functions'

%pre
for user in conclave conclave-gateway; do
    getent passwd $user >/dev/null || useradd --system --user-group --home-dir /var/lib/$user --shell /sbin/nologin $user || exit 1
    [ -e /var/lib/$user ] || install -d -m 750 -o $user -g $user /var/lib/$user
done

# An upgrade restarts nothing, because the organizations restart their replicas one at a time.
%post
systemctl daemon-reload >/dev/null 2>&1 || :

%preun
[ "$1" != 0 ] || systemctl disable --now %{units} >/dev/null 2>&1 || :

%files
/usr/bin/*
/usr/lib/conclave
/usr/lib/systemd/system/*
/usr/share/bash-completion/completions/*
/usr/share/conclave
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
%doc /usr/share/doc/conclave
%doc /usr/share/man/man1/*
