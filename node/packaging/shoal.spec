# Packages the files that ./build has staged. That script defines the macros named shoal_*.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
%global _buildhost localhost
%global _rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: shoal
Version: %{shoal_version}
Release: %{shoal_revision}
Summary: %{shoal_summary}
License: Apache-2.0
Group: System/Daemons
Packager: %{shoal_packager}
Requires(post): /usr/sbin/useradd, /usr/sbin/groupadd
Recommends: ca-certificates, nftables, xz
Suggests: iproute-tc

%description
%{shoal_description}

%install
cp -al %{_topdir}/usr %{buildroot}

%post
%include %{shoal_hooks}
after_install

%preun
%include %{shoal_hooks}
if [ "$1" = 0 ]; then before_removal; fi

%postun
%include %{shoal_hooks}
if [ "$1" = 0 ]; then after_removal; fi

%files
/usr/bin/shoal
/usr/lib/systemd/system/shoal.service
/usr/lib/firewalld/services/shoal*.xml
/usr/lib/NetworkManager/conf.d/90-shoal.conf
/usr/share/shoal
/usr/share/bash-completion/completions/shoal
/usr/share/fish/vendor_completions.d/shoal.fish
/usr/share/zsh/site-functions/_shoal
%doc /usr/share/man/man1/*
%dir /usr/share/doc/shoal
%doc /usr/share/doc/shoal/NEWS.gz
%license /usr/share/doc/shoal/LICENSE
%license /usr/share/doc/shoal/THIRD-PARTY-NOTICES

%changelog
* %{shoal_date} %{shoal_packager} - %{shoal_version}-%{shoal_revision}
- See NEWS.gz for the release notes.
